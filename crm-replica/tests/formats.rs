//! Metadata that released builds wrote can still be read. Each file is named after the commit of
//! its build.

use crm_replica::{Config, Disk, Engine, Generation, meta};

/// This file was written by a primary that had continued alone. Its peer lacked 13.9 MiB.
#[test]
fn metadata_of_81924d0_opens() {
    let bytes = include_bytes!("formats/81924d0-r0.meta");
    let config = Config {
        index: crm_replica::ReplicaId(0),
        replicas: 2,
        size: 192 << 20,
        day0: Generation(857_813_740_940_484_556),
        first_generation: Generation(857_813_740_940_484_556),
        first_checkpoint: 0,
        assume_clean: false,
        recorded: false,
        free: 0,
        far: 0,
        renewed: 0,
        hot: 16,
        widening: crm_replica::Widening::USUAL,
        grace_ms: 0,
        checkpoint_ms: 0,
        room: None,
    };
    let stored = meta::read(&config, bytes).unwrap();
    assert_eq!(stored.head.current.0, 0xfb28_0e5c_94d1_5aef);
    assert!(stored.head.up_to_date && stored.head.behind(1) && !stored.head.behind(0));
    assert_eq!(stored.damaged, 0);
    let engine = Engine::<Vec<u8>>::attach(config, bytes, None, 1, 0).unwrap();
    assert_eq!(engine.disk(), Disk::UpToDate);
    assert!(engine.view().peers[0].out_of_sync * 4096 >= 13 << 20);
}
