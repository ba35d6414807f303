use vivace_model::GeneratorSettings;

use super::*;
use crate::series::MetricType;
use crate::testing::Lines;
use crate::weight::Weight;

static CALLS: Metric<'static> = Metric { name: "calls", metric_type: MetricType::Counter, help: "" };

#[derive(Debug, Default, Serialize, Deserialize)]
struct Calls(Counter);

impl EntityMetrics for Calls {
    fn advance(&mut self, tick: Tick) {
        self.0.advance(tick);
    }

    fn written(&mut self) {
        self.0.written();
    }
}

/// A family and its limiter. Ticks come every 15 s.
struct World {
    family: Family<Calls>,
    limiter: Limiter,
    now: u64,
}

impl World {
    fn new(entities_max: u32) -> Self {
        let settings =
            GeneratorSettings { max_active_entities: entities_max, ..GeneratorSettings::default() };
        let mut world = Self { family: Family::default(), limiter: Limiter::new(&settings), now: 1500 };
        world.family.prepare(1, &mut world.limiter);
        world
    }

    fn count(&mut self, name: &str) {
        let mut labels = Labels::from(vec![("name".to_owned(), name.to_owned())]);
        let at = UnixNanos::from_secs(self.now);
        self.family.entity(&mut labels, at, &mut self.limiter).0.add(Weight::ONE);
    }

    fn advance(&mut self) {
        self.now += 15;
        let tick = Tick { at: UnixNanos::from_secs(self.now), interval: Duration::from_secs(15) };
        self.family.advance(tick);
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Lines::default();
        assert_eq!(self.write(0, &mut lines), None);
        lines.lines
    }

    fn write(&self, from: usize, lines: &mut Lines) -> Option<usize> {
        self.family.write(from, lines, |calls, writer| writer.counter(&CALLS, &calls.0))
    }

    fn tick(&mut self) -> Vec<String> {
        self.advance();
        let lines = self.lines();
        self.family.written(&mut self.limiter);
        lines
    }
}

#[test]
fn entities_are_written_in_the_order_of_their_first_span() {
    let mut world = World::new(0);
    for name in ["b", "a", "b", "c"] {
        world.count(name);
    }
    assert_eq!(
        world.tick(),
        [r#"calls{name="b"} 2 new"#, r#"calls{name="a"} 1 new"#, r#"calls{name="c"} 1 new"#]
    );
    world.count("a");
    assert_eq!(world.tick(), [r#"calls{name="b"} 2"#, r#"calls{name="a"} 2"#, r#"calls{name="c"} 1"#]);
}

#[test]
fn an_idle_entity_ends_and_restarts() {
    let mut world = World::new(0);
    world.count("a");
    world.count("b");
    for _ in 0..59 {
        world.tick();
        world.count("b");
    }
    assert_eq!(world.tick(), [r#"calls{name="a"} ended"#, r#"calls{name="b"} 60"#]);
    assert_eq!(world.limiter.entities(), 1);
    world.count("a");
    assert_eq!(world.tick(), [r#"calls{name="b"} 60"#, r#"calls{name="a"} 1 new"#]);
}

#[test]
fn all_that_exceeds_the_limit_is_one_entity() {
    let mut world = World::new(2);
    for name in ["a", "b", "c", "d", "a"] {
        world.count(name);
    }
    let expected =
        [r#"calls{name="a"} 2 new"#, r#"calls{name="b"} 1 new"#, r#"calls{metric_overflow="true"} 2 new"#];
    assert_eq!(world.tick(), expected);
    assert_eq!(world.limiter.overflowed(), 2);
}

#[test]
fn a_full_sink_is_continued_where_it_ended() {
    let mut world = World::new(0);
    for number in 0..10 {
        world.count(&number.to_string());
    }
    world.advance();
    let mut all = Vec::new();
    let mut from = Some(0);
    while let Some(start) = from {
        let mut lines = Lines { max: 3, ..Lines::default() };
        from = world.write(start, &mut lines);
        assert!(lines.lines.len() <= 3);
        all.extend(lines.lines);
    }
    assert_eq!(all, world.lines());
    assert_eq!(all.len(), 10);
}

#[test]
fn a_stored_family_goes_on_as_before() {
    let mut world = World::new(0);
    for name in ["b", "a"] {
        world.count(name);
    }
    world.advance();
    let json = serde_json::to_string(&world.family).unwrap();
    let mut restored = World::new(0);
    restored.family = serde_json::from_str(&json).unwrap();
    restored.family.prepare(1, &mut restored.limiter);
    restored.now = world.now;
    assert_eq!(restored.lines(), world.lines());
    for world in [&mut world, &mut restored] {
        world.family.written(&mut world.limiter);
        world.count("a");
        assert_eq!(world.tick(), [r#"calls{name="b"} 1"#, r#"calls{name="a"} 2"#]);
    }
}

#[test]
fn what_is_switched_off_ends_at_the_next_tick() {
    let mut world = World::new(0);
    world.count("a");
    world.tick();
    world.family.end_all();
    assert_eq!(world.tick(), [r#"calls{name="a"} ended"#]);
    assert_eq!(world.tick(), [""; 0]);
}

#[test]
fn an_entity_ends_only_after_its_last_value_was_written() {
    let mut world = World::new(0);
    world.count("a");
    world.tick();
    world.count("a");
    for _ in 0..100 {
        world.advance();
        assert_eq!(world.lines(), [r#"calls{name="a"} 2"#], "the receiver may not have it yet");
    }
    world.family.written(&mut world.limiter);
    assert_eq!(world.tick(), [r#"calls{name="a"} ended"#]);
}
