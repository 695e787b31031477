//! A replica that may have writes of its own is told when its data does not count.

use super::{Alpha, record, seen, set, state};
use crm_controller::{Event, VolumeSeen};
use std::sync::Arc;

#[test]
fn only_a_secondary_with_own_writes_outside_the_record_is_doubted() {
    for (has_own_writes, recorded, primary, is_doubted) in [
        (true, "delta", false, true),
        (false, "delta", false, false),
        (true, "alpha", false, false),
        (true, "delta", true, false),
    ] {
        let mut state = state(&["alpha", "delta"]);
        state.apply(record(2, set(&[recorded])));
        state.own_writes.extend(has_own_writes.then(|| state.cib.volumes[0].replicas[0].clone()));
        let mut alpha = Alpha::new(&state);
        let Event::Volume(report) = seen(&["delta"], primary) else { unreachable!() };
        alpha.happens(Event::Volume(VolumeSeen { disk: Some("a1".to_owned()), ..report }));
        alpha.happens(Event::State(Arc::new(state)));
        assert_eq!(alpha.doubts, Vec::from_iter(is_doubted.then(|| set(&["delta"]))));
    }
}
