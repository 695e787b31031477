//! Two sessions on a simulated network that delays, holds, cuts and returns links.

use super::*;
use proptest::prelude::*;

/// A message names the caller's id of its channel, and counts.
type Message = (ChannelId, u64);
const CALLER: usize = 0;
const VOLUMES: [&str; 3] = ["r0", "r1", "r2"];
const STEP_MS: u64 = 10;

/// A connection. Each side notices its end on its own.
#[derive(Default)]
struct Wire {
    /// The frames on their way from each side.
    frames: [VecDeque<Frame<Message>>; 2],
    held: [bool; 2],
    ended: [bool; 2],
    /// Frames that it delivers in a step, in each direction.
    speed: usize,
    carried: usize,
}

/// A connection as the engine of a volume sees it.
struct Stream {
    channel: ChannelId,
    open: bool,
    /// The caller's id of the channel.
    name: ChannelId,
    sent: u64,
    got: u64,
}

struct World {
    now: u64,
    sides: [Session<Message>; 2],
    streams: [BTreeMap<String, Stream>; 2],
    wires: BTreeMap<PathId, Wire>,
    closed: usize,
}

impl World {
    fn new(speeds: &[usize]) -> Self {
        let (sides, streams, wires) =
            ([Session::new(0), Session::new(1 << 40)], Default::default(), BTreeMap::new());
        let mut world = Self { now: 0, sides, streams, wires, closed: 0 };
        speeds.iter().for_each(|speed| world.connect(*speed));
        world.open_all();
        world.run(100);
        world
    }

    fn live(&self) -> Vec<PathId> {
        self.wires.iter().filter(|(_, wire)| !wire.ended[CALLER]).map(|(id, _)| *id).collect()
    }

    fn connect(&mut self, speed: usize) {
        let id = PathId(self.wires.len().try_into().unwrap());
        self.wires.insert(id, Wire { speed, ..Wire::default() });
        self.sides.iter_mut().for_each(|side| side.add_path(self.now, id));
        self.route(&self.live());
    }

    fn route(&mut self, paths: &[PathId]) {
        self.streams[CALLER].values().for_each(|s| self.sides[CALLER].route(s.channel, paths));
    }

    fn open_all(&mut self) {
        let paths = self.live();
        for volume in VOLUMES {
            if !self.streams[CALLER].contains_key(volume)
                && let Some(channel) = self.sides[CALLER].open(self.now, volume, 0, &paths)
            {
                let stream = Stream { channel, open: false, name: channel, sent: 0, got: 0 };
                self.streams[CALLER].insert(volume.to_owned(), stream);
            }
        }
    }

    fn send(&mut self, side: usize, count: u64) {
        for stream in self.streams[side].values_mut().filter(|stream| stream.open) {
            for _ in 0..count {
                self.sides[side].send(stream.channel, (stream.name, stream.sent), 64 << 10);
                stream.sent += 1;
            }
        }
    }

    fn cut(&mut self, side: usize, path: PathId) {
        self.wires.get_mut(&path).unwrap().ended[side] = true;
        self.sides[side].end_path(self.now, path);
    }

    fn hear(&mut self, side: usize) {
        while let Some(note) = self.sides[side].note() {
            let (session, streams) = (&mut self.sides[side], &mut self.streams[side]);
            let mut all = streams.values_mut();
            match note {
                Note::Asked { channel, volume, .. } => {
                    let Some(name) = session.channels.get(&channel).and_then(|c| c.remote) else {
                        continue;
                    };
                    session.accept(channel, 0);
                    let old = streams
                        .insert(volume, Stream { channel, open: true, name, sent: 0, got: 0 });
                    old.into_iter().for_each(|old| session.close(self.now, old.channel));
                }
                Note::Opened { channel, .. } => {
                    all.find(|s| s.channel == channel).unwrap().open = true;
                }
                Note::Message(channel, message) => {
                    let Some(stream) = all.find(|s| s.channel == channel) else { continue };
                    assert_eq!(
                        message,
                        (stream.name, stream.got),
                        "once, in order, and of its own channel"
                    );
                    stream.got += 1;
                }
                Note::Closed(channel, _) => {
                    streams.retain(|_, stream| stream.channel != channel);
                    self.closed += 1;
                }
                Note::Silent(path) => self.wires.get_mut(&path).unwrap().ended[side] = true,
                Note::Invited => {}
            }
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now += STEP_MS;
            for side in 0..2 {
                for (id, wire) in self.wires.iter_mut().filter(|(_, wire)| !wire.held[1 - side]) {
                    let frames = &mut wire.frames[1 - side];
                    for frame in frames.drain(..wire.speed.min(frames.len())) {
                        self.sides[side].receive(self.now, *id, through_bytes(&frame), 64 << 10);
                    }
                }
                if self.now.is_multiple_of(TICK_MS) {
                    self.sides[side].tick(self.now);
                }
                self.hear(side);
                self.transmit(side);
            }
        }
    }

    fn transmit(&mut self, side: usize) {
        let full = |wire: &Wire| wire.frames[side].len() >= 64;
        self.wires.iter().for_each(|(id, wire)| self.sides[side].set_full(*id, full(wire)));
        while let Some((id, frame)) = self.sides[side].poll(self.now) {
            let wire = self.wires.get_mut(&id).unwrap();
            wire.carried += usize::from(matches!(frame.packet, Packet::Item { .. }));
            wire.frames[side].push_back(frame);
            self.sides[side].set_full(id, full(wire));
        }
    }

    /// Returns whether each volume has one channel, and all its messages have arrived.
    fn is_settled(&self) -> bool {
        VOLUMES.iter().all(|volume| match self.streams.each_ref().map(|side| side.get(*volume)) {
            [Some(a), Some(b)] => a.open && (a.name, a.sent, a.got) == (b.name, b.got, b.sent),
            _ => false,
        })
    }
}

fn through_bytes(frame: &Frame<Message>) -> Frame<Message> {
    let envelope = Envelope::parse(&Envelope::of(frame).bytes()).unwrap();
    match &frame.packet {
        Packet::Item { item: Item::Message(message), .. } => envelope.with_message(*message),
        Packet::Open { volume, .. } => envelope.with_name(volume.as_bytes()).unwrap(),
        _ => envelope.with_name(&[]).unwrap(),
    }
}

/// What happens, to which side, to which path or volume, and the time until the next step.
fn faults() -> impl Strategy<Value = Vec<(u8, usize, usize, u64)>> {
    let pause = prop_oneof![4 => 0..60_u64, 2 => 0..500_u64, 1 => 0..2500_u64];
    proptest::collection::vec((0..10_u8, 0..2_usize, 0..9_usize, pause), 0..40)
}

proptest! {
    #[test]
    fn whatever_the_links_do_each_message_arrives_once_and_in_order(steps in faults()) {
        let mut world = World::new(&[8, 3]);
        for (step, side, which, pause) in steps {
            let path = *world.wires.keys().rev().take(3).cycle().nth(which).unwrap();
            match step {
                0..=2 => world.send(side, 5),
                3 | 4 => world.wires.get_mut(&path).unwrap().held[side] ^= true,
                5 => world.cut(side, path),
                6 => world.connect(1 + which),
                7 => world.route(&[path]),
                8 => {
                    let stream = world.streams[side].remove(VOLUMES[which % 3]);
                    stream.into_iter().for_each(|s| world.sides[side].close(world.now, s.channel));
                }
                _ => world.open_all(),
            }
            (0..2).for_each(|side| world.hear(side));
            world.run(pause);
        }
        world.wires.values_mut().for_each(|wire| wire.held = [false; 2]);
        world.connect(8);
        for _ in 0..2 {
            world.run(4000);
            world.open_all();
        }
        world.run(100);
        prop_assert!(world.is_settled(), "both sides agree without any traffic");
        prop_assert_eq!(world.sides.each_ref().map(|side| side.channels.len()), [3, 3]);
    }

    #[test]
    fn no_channel_ends_while_one_of_its_links_works(steps in faults()) {
        let mut world = World::new(&[8, 8]);
        for (step, side, which, pause) in steps {
            let others = PathId(1)..;
            let path = *world.wires.range(others).map(|(id, _)| id).cycle().nth(which).unwrap();
            match step {
                0..=3 => world.send(side, 5),
                4..=6 => world.wires.get_mut(&path).unwrap().held[side] ^= true,
                7 => world.cut(side, path),
                8 => world.connect(1 + which),
                _ => world.route(&[path]),
            }
            world.run(pause);
        }
        world.run(4000);
        prop_assert!(world.is_settled() && world.closed == 0);
    }

    #[test]
    fn a_changed_byte_of_an_envelope_is_refused(at in 0..ENVELOPE, change in 1..=255_u8) {
        let mut bytes = Envelope::of::<()>(&Frame { got: 7, packet: Packet::Gone(ChannelId(9)) }).bytes();
        bytes[at] ^= change;
        prop_assert!(Envelope::parse(&bytes).is_err());
    }
}

#[test]
fn a_request_and_its_answer_get_around_a_lost_link_within_half_a_second() {
    for (held, phase) in [[true, true], [true, false], [false, true]]
        .into_iter()
        .flat_map(|held| (0..10).map(move |phase| (held, phase)))
    {
        let mut world = World::new(&[8, 8]);
        world.run(phase * STEP_MS);
        world.wires.get_mut(&PathId(0)).unwrap().held = held;
        let began = world.now;
        for side in 0..2 {
            world.send(side, 2);
            while !world.is_settled() {
                world.run(STEP_MS);
                assert!(world.now < began + 500, "{held:?}, phase {phase}");
            }
        }
    }
}

#[test]
fn each_link_carries_a_share_that_matches_its_speed() {
    let mut world = World::new(&[9, 3]);
    world.send(CALLER, 2000);
    world.run(6000 / 12 * STEP_MS + 500);
    assert!(world.is_settled());
    assert!((1400..1700).contains(&world.wires[&PathId(1)].carried));
}

#[test]
fn a_channel_moves_to_another_link_without_an_end() {
    let mut world = World::new(&[8]);
    world.send(CALLER, 50);
    world.connect(8);
    world.route(&[PathId(1)]);
    world.run(1000);
    let before = world.wires[&PathId(0)].carried;
    (0..2).for_each(|side| world.send(side, 50));
    world.run(1000);
    assert_eq!(world.wires[&PathId(0)].carried, before);
    (0..2).for_each(|side| world.cut(side, PathId(0)));
    world.run(3000);
    assert!(world.is_settled() && world.closed == 0);
}

#[test]
fn a_silent_peer_is_given_up_sooner_when_its_heartbeats_have_stopped() {
    for (unheard, limit) in [(false, SILENCE_MS), (true, SHORT_SILENCE_MS)] {
        let mut world = World::new(&[8]);
        world.sides[CALLER].set_unheard(unheard);
        world.run(5000);
        world.wires.get_mut(&PathId(0)).unwrap().held = [true; 2];
        world.run(limit - 2 * TICK_MS);
        assert_eq!(world.streams[CALLER].len(), 3);
        world.run(3 * TICK_MS);
        assert!(world.streams[CALLER].is_empty());
    }
}

#[test]
fn a_silence_counts_although_the_peer_has_noticed_it_first() {
    for (held, end) in [([false; 2], End::Broken), ([true, false], End::Silent)] {
        let mut world = World::new(&[8]);
        world.wires.get_mut(&PathId(0)).unwrap().held = held;
        world.run(SILENCE_MS / 2);
        let channel = world.streams[CALLER]["r0"].channel;
        assert_eq!(world.sides[CALLER].stands(world.now, channel), end == End::Silent);
        world.cut(CALLER, PathId(0));
        assert_eq!(world.sides[CALLER].note(), Some(Note::Closed(channel, end)));
    }
}
