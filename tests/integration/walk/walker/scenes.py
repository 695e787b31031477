"""Fixed plays: failures that walks have found, the short play for CI, and the planted faults."""
from typing import NamedTuple


class Scene(NamedTuple):
    steps: str
    shape: str = "four"
    # The product is known to break a law about availability here. `--scene all` leaves it out.
    known_to_break: bool = False


# Each asserts the right behaviour.
SCENES = {
    "replace-to-another-node": Scene("replace svc beta gamma"),
    "undo-after-move": Scene("!move svc beta gamma; undo"),
    "invalidate-both": Scene("use any nobody; &invalidate any beta; invalidate any gamma; sleep 1"),
    # The window is short, so it is tried in both orders.
    "invalidate-and-remove": Scene(
        "use any nobody; sleep 2; &sh crm volume remove-replica any gamma; invalidate any beta;"
        " check; add any gamma; check;"
        " &invalidate any beta; sh crm volume remove-replica any gamma; sleep 1"),
    "resize-without-a-node": Scene("off beta; sleep 2; &resize any; sleep 22"),
    "rollback-after-resize": Scene(
        "!create xb alpha,gamma idle; !snapshot xb s; !resize xb; !rollback xb@s; check"),
    "undo-after-lost-rollback": Scene(
        "!snapshot svc s; sleep 1; stop alpha crmd; &rollback svc@s @alpha; sleep 1; off all; mend;"
        " sleep 5; oops svc @gamma; check"),
    "rollback-after-lost-quorum": Scene(
        "!snapshot svc s; written svc; off beta,gamma; sleep 3; &rollback svc@s @alpha; sleep 1;"
        " check; !rollback svc@before-rollback; check", shape="three"),
    # Nobody is promoted afterwards, so a secondary has to fill the new replica.
    "replace-lost-primary": Scene(
        "!create xa alpha,beta,gamma beta; written xa; off beta; use xa nobody; sleep 3;"
        " !replace xa beta delta"),
    "replace-after-boot": Scene(
        "!create xa alpha,beta,gamma beta; written xa; use xa nobody; sleep 3; off all;"
        " on alpha,gamma,delta; sleep 8; !replace xa beta delta"),
    # The only copy of the snapshot is on a node with a fault when the laws have to read it.
    "rollback-beside-a-killed-daemon": Scene(
        "stop alpha blockd; sleep 3; restart tri @beta; check; &snapshot tri s1 @beta;"
        " &rollback tri@before-resync- @beta; sleep 1; shift tri alpha @alpha;"
        " &replace tri beta beta main @beta; sleep 0.7; kill beta blockd; sleep 3;"
        " rollback tri@before-resync- @alpha; &halt tri @alpha; sleep 0.4; off alpha; sleep 5;"
        " check", shape="two-fenced"),
    "join-again": Scene("!snapshot tri s; rejoin delta"),
    "rollback-without-a-node": Scene(
        "!snapshot svc s; off beta; sleep 3; rollback svc@s; unaided", known_to_break=True),
    "full-pool-without-a-peer": Scene("standby beta; fill all pool; sleep 6", shape="two"),
    "full-pool-of-the-server": Scene(
        "use any alpha; off beta; sleep 4; fill alpha pool; sleep 8", shape="witness"),
    "invalidate-in-a-full-pool": Scene(
        "shift tri beta; fill alpha pool; sleep 1; resize tri; invalidate tri alpha; sleep 1",
        shape="two"),
    "thawed-primary": Scene("shift svc alpha; stop alpha blockd; sleep 17", known_to_break=True),
}

# It waits for events and not for times, and needs no nft.
SHORT = Scene(
    "!save old; !snapshot any s; written any; !send any@s xa; !increment xa t; !rollback any@s;"
    " written any; !unsnap any@before-rollback; reapply old idle; !day; use any alpha;"
    " written any; off all", "three")


class Planted(NamedTuple):
    steps: str
    # Each of these laws has to break, with a text that has these words.
    catches: dict[str, str]
    patience: int | None = None


# The test of the test, on three nodes.
PLANTED = {
    "planted-harm": Planted(
        "!create xa alpha,beta alpha; written xa; use xa nobody; use any nobody; check;"
        " plant-hole any beta; plant-hole xa alpha beta; plant-writer svc gamma",
        {"replicas": "any", "records": "any", "survives": "xa", "writers": "svc"}),
    "planted-lies": Planted(
        "plant-rumour gamma; sleep 5; check; plant-stray xb alpha; check; !snapshot any s;"
        " plant-hole any@s beta; plant-deafness resize alpha; resize any @alpha;"
        " plant-hunger any; sleep 28; plant-crash gamma; sleep 2",
        {"incident": "unplug gamma", "leak": "xb.stray", "snapshot": "any@s", "effect": "resize",
         "honest": "any", "daemons": "crmd on gamma"}),
    "planted-wall": Planted("plant-wall beta; sleep 8", {"settles": "beta", "copies": "svc"}, 25),
}
