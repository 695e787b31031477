//! Nodes that are alive but take no part, a leader that has to be fenced, and a witness.

mod stage;

use crm_controller::{Event, Leadership, Mode, PENDING_MS, Peer, STOPPED_MS};
use crm_core::cib::Role;
use crm_core::status::{NodeStatus, ResourceHistory};
use crm_core::store::{Command, FenceRequest, Member, MemberRole, State};
use stage::{Actor, cluster};
use std::collections::BTreeSet;
use std::sync::Arc;

const PLAIN: &str = "
    primitive web ocf:heartbeat:Dummy op monitor interval=10s
    location rather web 10: alpha
    property stonith-enabled=false
";
const FENCED: &str = "
    primitive power stonith:fence_x params pcmk_host_list=\"alpha beta\"
    primitive web ocf:heartbeat:Dummy op monitor interval=10s
    location rather web 10: alpha
    location here power inf: alpha
";

type Prepare = fn(&mut Actor);

/// The nodes alpha and beta, and the witness `w`.
fn three(text: &str) -> Result<State, String> {
    let mut state = cluster(&["alpha", "beta"], text)?;
    let member = Member { role: MemberRole::Witness, ..Member::new(9, "w:7631".to_owned()) };
    state.apply(Command::SetMember { name: "w".to_owned(), member });
    Ok(state)
}

/// Returns alpha as the leader. The log has the status of beta, with `web` in this role.
fn leader(text: &str, web: Role) -> Result<Actor, String> {
    let history = |role| ResourceHistory { role: Some(role), ..ResourceHistory::default() };
    let mut status = NodeStatus { session: 7, ..NodeStatus::default() };
    let mut running = history(web);
    running.monitors.extend((web == Role::Started).then_some((10_000, None)));
    status.resources.insert("web".to_owned(), running);
    if text == FENCED {
        status.resources.insert("power".to_owned(), history(Role::Stopped));
    }
    let mut alpha = Actor::new("alpha", three(text)?, &[]);
    alpha.passes(1_000);
    alpha.commit(|cib| cib.rsc_defaults.set("resource-stickiness", "100"));
    alpha.hears(&[("beta", true), ("w", true)]);
    alpha.knows("beta", status);
    alpha.leads(true, &[]);
    alpha.passes(1_000);
    alpha.ran.clear();
    Ok(alpha)
}

/// Returns what beta says in its heartbeats some seconds after it has lost its quorum.
fn word_of_beta(text: &str, prepare: impl FnOnce(&mut Actor)) -> Result<u64, String> {
    let mut beta = Actor::new("beta", three(text)?, &[]);
    beta.configure("startup-fencing", "false");
    beta.leads(true, &[]);
    beta.passes(1_000);
    assert!(beta.active.contains(&"web".to_owned()));
    prepare(&mut beta);
    beta.leads(false, &[]);
    beta.passes(5_000);
    Ok(beta.announced)
}

fn hears_beta(alpha: &mut Actor, session: u64) {
    let peers = [("beta", session), ("w", 7)];
    let peers = peers.map(|(name, session)| (name.to_owned(), Peer { alive: true, session }));
    alpha.happens(Event::Peers(peers.into()));
}

#[test]
fn the_majority_goes_on_without_a_node_that_says_that_it_has_stopped() -> Result<(), String> {
    for text in [PLAIN, FENCED] {
        let mut alpha = leader(text, Role::Started)?;
        hears_beta(&mut alpha, word_of_beta(text, |_| {})?);
        alpha.passes(STOPPED_MS - 250);
        assert_eq!(alpha.ran, [""; 0], "it may be about to return");
        alpha.passes(250);
        assert_eq!(alpha.ran, ["start web"]);
        alpha.passes(2 * PENDING_MS);
        assert_eq!(alpha.fenced, [""; 0]);
    }
    Ok(())
}

#[test]
fn what_may_still_run_on_a_node_that_is_heard_is_not_started_twice() -> Result<(), String> {
    let stuck: Prepare = |beta| beta.stops_fail = true;
    let frozen: Prepare = |beta| beta.configure("no-quorum-policy", "freeze");
    for (text, prepare) in [(PLAIN, stuck), (PLAIN, frozen), (FENCED, stuck), (FENCED, frozen)] {
        let mut alpha = leader(text, Role::Started)?;
        hears_beta(&mut alpha, word_of_beta(text, prepare)?);
        alpha.passes(PENDING_MS - 250);
        assert_eq!(alpha.fenced, [""; 0]);
        alpha.passes(1_000);
        assert_eq!(alpha.fenced, Vec::from_iter((text == FENCED).then_some("beta")));
        assert_eq!(alpha.ran, [""; 0]);
    }
    Ok(())
}

#[test]
fn a_node_without_its_daemon_is_fenced_in_time_unless_it_is_left_alone() -> Result<(), String> {
    let cases: [(Prepare, bool); 4] = [
        (|_| {}, true),
        (|alpha| alpha.configure("node-pending-timeout", "0"), false),
        (|alpha| alpha.configure("maintenance-mode", "true"), false),
        (|alpha| alpha.disarm(true), false),
    ];
    for (prepare, fenced) in cases {
        let mut alpha = leader(FENCED, Role::Started)?;
        prepare(&mut alpha);
        alpha.happens(Event::DataPeers(BTreeSet::from(["beta".to_owned()])));
        alpha.hears(&[("beta", false), ("w", true)]);
        alpha.passes(PENDING_MS - 250);
        assert_eq!(alpha.fenced, [""; 0]);
        alpha.passes(1_000);
        assert_eq!(alpha.fenced.len(), usize::from(fenced));
    }
    Ok(())
}

#[test]
fn a_node_that_boots_and_cannot_join_holds_nothing_up_for_ever() -> Result<(), String> {
    let mut beta = Actor::new("beta", three(PLAIN)?, &[]);
    beta.happens(Event::Leadership(Leadership::default()));
    let mut alpha = leader(PLAIN, Role::Started)?;
    hears_beta(&mut alpha, beta.announced);
    alpha.passes(19_000);
    assert_eq!(alpha.ran, [""; 0], "dc-deadtime is not over");
    alpha.passes(1_000);
    assert_eq!(alpha.ran, ["start web"]);
    Ok(())
}

#[test]
fn a_leader_that_cannot_stop_hands_over_or_else_orders_its_own_fencing() -> Result<(), String> {
    let mut alpha = leader(FENCED, Role::Stopped)?;
    alpha.stops_fail = true;
    alpha.configure("stop-all-resources", "true");
    alpha.passes(4_000);
    assert_eq!((alpha.heirs.as_slice(), alpha.fenced.len()), (["beta".to_owned()].as_slice(), 0));
    alpha.passes(2_000);
    assert_eq!((alpha.heirs.len(), alpha.fenced), (1, vec!["alpha".to_owned()]));
    Ok(())
}

#[test]
fn a_leader_that_is_to_be_fenced_hands_over_only_to_a_node_that_takes_part() -> Result<(), String> {
    for joins in [false, true] {
        let mut alpha = leader(FENCED, Role::Stopped)?;
        hears_beta(&mut alpha, 8);
        let target = "alpha".to_owned();
        let request = FenceRequest { target, action: None, by: "root".to_owned(), confirm: false };
        alpha.applies(Command::AskFencing { request });
        alpha.passes(4_000);
        assert_eq!((alpha.heirs.len(), alpha.fenced.len()), (0, 0));
        if joins {
            alpha.knows("beta", NodeStatus { session: 8, ..NodeStatus::default() });
        }
        alpha.passes(2_000);
        assert_eq!((alpha.heirs.len(), alpha.fenced.len()), if joins { (1, 0) } else { (0, 1) });
    }
    Ok(())
}

#[test]
fn a_witness_runs_no_agent_without_a_quorum_nor_after_its_removal() -> Result<(), String> {
    let mut witness = Actor::new("w", three(PLAIN)?, &["web"]);
    witness.passes(10_000);
    assert_eq!(witness.controller.mode(), Mode::NoQuorum);
    assert!(!witness.controller.situation().nodes.contains_key("w"));
    witness.happens(Event::State(Arc::new(cluster(&["alpha", "beta"], PLAIN)?)));
    witness.happens(Event::Expelled("removed".to_owned()));
    assert_eq!(witness.controller.may_go(), Some("removed"));
    assert_eq!(witness.calls, []);
    Ok(())
}

#[test]
fn a_stop_that_failed_without_a_quorum_is_repeated_once_before_it_counts() -> Result<(), String> {
    for fails_again in [false, true] {
        let mut alpha = leader(PLAIN, Role::Stopped)?;
        alpha.stops_fail = true;
        alpha.leads(false, &[]);
        alpha.passes(5_000);
        assert_eq!(std::mem::take(&mut alpha.ran), ["stop web"]);
        alpha.stops_fail = fails_again;
        alpha.leads(true, &[]);
        alpha.passes(5_000);
        let expected = if fails_again { vec!["stop web"] } else { vec!["stop web", "start web"] };
        assert_eq!(alpha.ran, expected);
        let logged = alpha.logged("alpha").and_then(|status| status.resources.get("web"));
        assert_eq!(logged.map(|web| web.failure.is_some()), Some(fails_again));
    }
    Ok(())
}
