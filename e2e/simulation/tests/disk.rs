//! One suite for both kinds of databases: the simulated disk must behave like RocksDB, or the simulation proves nothing.

use dtkv_node_base::disk_format::Family;
use dtkv_node_engine::databases::Record;
use dtkv_node_engine::{Engine, EngineMetrics, EngineOptions, Mark, WriteOp};
use dtkv_simulation::machine::disk::Disk;
use prometheus::Registry;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

type Model = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

/// Where an engine keeps its data.
enum Medium {
    Rocks(TempDir),
    Simulated(Arc<Disk>),
}

impl Medium {
    fn both() -> [Medium; 2] {
        [Medium::Rocks(TempDir::new().expect("a directory")), Medium::Simulated(Arc::new(Disk::new(0)))]
    }

    fn open(&self) -> Engine {
        let metrics = EngineMetrics::register(&Registry::new());
        let options = |path| EngineOptions {
            state_flush_interval: Duration::from_secs(3_600),
            ..EngineOptions::new(path)
        };
        match self {
            Medium::Rocks(directory) => Engine::open(options(directory.path()), metrics).expect("it opens"),
            Medium::Simulated(disk) => {
                Engine::on(disk.clone(), disk.format(), options(".".as_ref()), &metrics)
            }
        }
    }

    /// The medium as it is after a power failure.
    fn after_crash(&self) -> Medium {
        match self {
            Medium::Rocks(directory) => {
                let copy = TempDir::new().expect("a directory");
                dtkv_node_engine::crash::copy_unsynced_lost(directory.path(), copy.path());
                Medium::Rocks(copy)
            }
            Medium::Simulated(disk) => {
                disk.crash();
                Medium::Simulated(disk.clone())
            }
        }
    }
}

fn key(rng: &mut SmallRng) -> Vec<u8> {
    (0..rng.random_range(1..3)).map(|_| rng.random_range(0..5)).collect()
}

/// A random batch, which is also applied to the model.
fn batch(families: &[Family], model: &mut Model, rng: &mut SmallRng) -> Vec<WriteOp> {
    let op = |_| {
        let family = families[rng.random_range(0..families.len())];
        let from = key(rng);
        let to = key(rng);
        match rng.random_range(0..8) {
            0 => {
                model.retain(|(of, key), _| *of != family as usize || !(&from..&to).contains(&key));
                WriteOp::delete_range(family, (from, to))
            }
            1 => {
                model.remove(&(family as usize, from.clone()));
                WriteOp::delete(family, from)
            }
            _ => {
                model.insert((family as usize, from.clone()), to.clone());
                WriteOp::put(family, from, to)
            }
        }
    };
    (0..4).map(op).collect()
}

fn content(engine: &Engine, families: &[Family]) -> Model {
    let records = families.iter().flat_map(|family| {
        let records = engine.scan(*family, &[], &[9]).map(|record| record.expect("a record"));
        records.map(|(key, value)| ((*family as usize, key.into()), value.into()))
    });
    records.collect()
}

#[test]
fn every_way_to_read_sees_what_was_written_when_it_began() {
    for medium in Medium::both() {
        let engine = medium.open();
        let mut model = Model::new();
        let mut rng = SmallRng::seed_from_u64(1);
        for _ in 0..200 {
            let family = Family::ALL[rng.random_range(0..4)];
            let range = (key(&mut rng), key(&mut rng));
            let wanted = key(&mut rng);
            let in_range = model
                .iter()
                .filter(|((of, key), _)| *of == family as usize && (&range.0..&range.1).contains(&key));
            let expected: Vec<Record> =
                in_range.map(|((_, key), value)| (key[..].into(), value[..].into())).collect();
            assert_eq!(
                engine.get(family, &wanted).unwrap().as_ref(),
                model.get(&(family as usize, wanted.clone()))
            );
            let scan = engine.scan(family, &range.0, &range.1);
            let mut cursor = engine.cursor(family, &range);
            let snapshot = engine.snapshot_scan(family, range.0.clone(), range.1.clone()).unwrap();

            let sequence = engine.sequence();
            engine.write_blocking(batch(&Family::LOGGED, &mut model, &mut rng)).unwrap();
            engine.write_state_blocking(batch(&[Family::State], &mut model, &mut rng)).unwrap();

            assert!(engine.sequence() > sequence);
            assert_eq!(scan.collect::<Result<Vec<_>, _>>().unwrap(), expected);
            assert_eq!(snapshot.collect::<Result<Vec<_>, _>>().unwrap(), expected);
            if range.0 < range.1 {
                let next =
                    expected.iter().find(|(key, _)| **key >= *wanted).map(|(key, value)| (&**key, &**value));
                assert_eq!(cursor.seek(&wanted).unwrap(), next);
            }
        }
        assert_eq!(content(&engine, &Family::ALL), model);
    }
}

#[tokio::test]
async fn a_crash_keeps_the_log_and_a_prefix_of_the_state_that_includes_what_was_settled() {
    for mut medium in Medium::both() {
        let mut log = Model::new();
        let mut state = Model::new();
        let mut rng = SmallRng::seed_from_u64(2);
        let mut losses = 0;
        for _ in 0..10 {
            let engine = medium.open();
            let mut mark = Mark::default();
            engine.upgrade_format(3).unwrap();
            let mut survivors = Vec::new();
            for step in 0..20 {
                engine.write(batch(&Family::LOGGED, &mut log, &mut rng)).await.unwrap();
                if step == 10 {
                    engine.flush_state(mark).await.unwrap();
                    survivors = vec![state.clone()];
                }
                mark = engine.write_state(batch(&[Family::State], &mut state, &mut rng)).await.unwrap();
                survivors.push(state.clone());
            }
            let sequence = engine.sequence();
            let crashed = medium.after_crash();
            drop(engine);
            medium = crashed;
            let engine = medium.open();
            assert_eq!(
                (content(&engine, &Family::LOGGED), engine.sequence(), engine.format()),
                (log.clone(), sequence, 3)
            );
            state = content(&engine, &[Family::State]);
            assert!(survivors.contains(&state));
            losses += usize::from(survivors.last() != Some(&state));
        }
        assert!(losses > 0, "no crash lost anything");
    }
}
