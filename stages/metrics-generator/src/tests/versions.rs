//! Checkpoints of newer versions: the slot waits and says why, and nothing is lost.

use std::collections::BTreeSet;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use serde_json::Value;
use vivace_model::RecordingRule;

use super::*;
use crate::state::SlotState;
use crate::ticks::TickRecord;

#[tokio::test(start_paused = true)]
async fn a_slot_waits_while_a_checkpoint_has_an_unknown_field() {
    let mut world = World::new(31).await;
    let process = world.start();
    world.pass(400).await;
    process.stop().await;
    let shared = world.generator().shared;
    let newest = shared.checkpoints(&shared.receivers[0], 0).newest_tick().await.unwrap().unwrap();
    let path =
        format!("metrics-generator/{}/receiver/0/tick-{:020}.json", world.topics.spans, newest.sequence);
    let (path, store) = (Path::from(path), Arc::clone(world.store.inner()));
    let known = store.get(&path).await.unwrap().bytes().await.unwrap();
    let mut newer: Value = serde_json::from_slice(&known).unwrap();
    newer["settings"]["single-tenant"]["later"] = true.into();
    store.put(&path, newer.to_string().into()).await.unwrap();

    let _process = world.start();
    world.pass(200).await;
    let problem = format!("{:?}", world.readiness.report());
    assert!(problem.contains("`later`") && problem.contains("Upgrade this metrics-generator"), "{problem}");
    store.put(&path, known.into()).await.unwrap();
    world.pass(100).await;
    world.catch_up().await;
    world.assert_exact("after the wait");
    world.assert_on_time("after the wait");
}

/// Adds a field to each kind of object in a checkpoint, but for ranges of offsets, which will never have another. None
/// may be ignored.
fn assert_strict<T: serde::de::DeserializeOwned>(checkpoint: &Value) {
    T::deserialize(checkpoint).map(drop).unwrap();
    let mut kinds = kinds(checkpoint);
    kinds.remove(&["start", "end"].map(str::to_owned).into());

    let mut newer = checkpoint.clone();
    for (keys, place) in kinds {
        newer.pointer_mut(&place).unwrap()["later"] = true.into();
        assert!(T::deserialize(&newer).is_err(), "{place} with {keys:?}");
        newer.pointer_mut(&place).unwrap().as_object_mut().unwrap().remove("later");
    }
    assert!(newer == *checkpoint, "a field that stays would make the next kinds fail, too");
}

/// One place of each set of keys.
fn kinds(checkpoint: &Value) -> BTreeMap<BTreeSet<String>, String> {
    let (mut kinds, mut places) = (BTreeMap::new(), vec![(String::new(), checkpoint)]);
    while let Some((place, value)) = places.pop() {
        match value {
            Value::Object(fields) => {
                kinds.entry(fields.keys().cloned().collect()).or_insert_with(|| place.clone());
                let escaped = |key: &str| key.replace('~', "~0").replace('/', "~1");
                places.extend(fields.iter().map(|(key, value)| (format!("{place}/{}", escaped(key)), value)));
            }
            Value::Array(items) => {
                places
                    .extend(items.iter().enumerate().map(|(index, item)| (format!("{place}/{index}"), item)));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    kinds
}

#[tokio::test(start_paused = true)]
async fn no_field_of_a_checkpoint_is_ignored() {
    let mut world = World::new(32).await;
    let rule =
        RecordingRule { record: "slow".into(), expr: "{ } | histogram_over_time(duration) by(name)".into() };
    let mut settings = GeneratorSettings {
        processors: [Processor::SpanMetrics, Processor::ServiceGraphs, Processor::HostInfo].into(),
        generate_native_histograms: HistogramKind::Both,
        span_name_sanitization: SpanNameSanitization::Enabled,
        recording_rules: vec![rule],
        ..GeneratorSettings::default()
    };
    settings.processor.span_metrics.enable_target_info = true;
    world.set(settings);
    let _process = world.start();
    let mut shop = Shop::new(Options { start: START.0, ..Options::default() });
    // A snapshot is taken every 20 ticks, while calls are open.
    for second in 1..=400 {
        world.append(second, shop.next_trace().encode_to_vec()).await;
        sleep(Duration::from_secs(1)).await;
    }
    world.catch_up().await;
    let shared = world.generator().shared;
    let checkpoints = shared.checkpoints(&shared.receivers[0], 0);
    let state = checkpoints.newest_snapshot().await.unwrap().unwrap();
    assert!(!state.tenants.is_empty());
    assert_strict::<SlotState>(&serde_json::to_value(&state).unwrap());
    let mut sequence = 1;
    while let Some(tick) = checkpoints.tick(sequence).await.unwrap() {
        if !tick.settings.is_empty() {
            assert_strict::<TickRecord>(&serde_json::to_value(&tick).unwrap());
        }
        sequence += 1;
    }
}
