//! Random rules and operations, with a model of what they allow and need.

use dtkv_contract::packed::txn::{Compare, Relation, Target, Txn};
use dtkv_contract::packed::{Kind, Op};
use rand::RngExt;
use rand::rngs::StdRng;
use std::fmt;

/// The keys with values. Some have others as a string prefix without being below them.
pub const LEAVES: [&str; 5] = ["a.b.c", "a.b.cd", "a.bc", "ab.c", "ab.d"];
const DIRECTORIES: [&str; 4] = ["", "a", "a.b", "ab"];

pub fn marker(key: &str, round: u64) -> String {
    format!("<{key}@{round}>")
}

/// Any key, or the root.
pub fn random_key(random: &mut StdRng) -> &'static str {
    let at = random.random_range(0..LEAVES.len() + DIRECTORIES.len());
    LEAVES.iter().chain(&DIRECTORIES).nth(at).unwrap()
}

fn random_node(random: &mut StdRng) -> &'static str {
    std::iter::repeat_with(|| random_key(random)).find(|key| !key.is_empty()).unwrap()
}

/// Each rule is an identity, a group, a verb and a prefix.
#[derive(Default)]
pub struct Rules(Vec<(&'static str, u32, &'static str, &'static str)>);

impl Rules {
    pub fn random(random: &mut StdRng) -> Rules {
        let subjects = [
            ("token:caller", 1),
            ("token:caller", 1),
            ("anyone", 1),
            ("token:caller", 2),
            ("token:other", 1),
        ];
        let rule = |verb| {
            let (who, group) = subjects[random.random_range(0..subjects.len())];
            (who, group, verb, random_key(random))
        };
        Rules(["read", "write"].repeat(4).into_iter().map(rule).collect())
    }

    /// Whether the caller may do this in group 1.
    pub fn allow(&self, wanted: &str, key: &str) -> bool {
        self.0.iter().any(|(who, group, verb, prefix)| {
            let covers = prefix.is_empty() || format!("{key}.").starts_with(&format!("{prefix}."));
            *who != "token:other" && *group == 1 && *verb == wanted && covers
        })
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (who, group, verb, prefix) in &self.0 {
            write!(
                f,
                "{{ who = ['{who}'], groups = [{group}], verbs = ['{verb}'], prefix = '{prefix}' }}, "
            )?;
        }
        f.write_str("{ who = ['token:admin'], verbs = ['read', 'write'], prefix = '' }")
    }
}

/// A packed operation, and the verbs and keys that it needs.
#[derive(Default)]
pub struct Case {
    pub packed: Vec<u8>,
    pub needs: Vec<(&'static str, &'static str)>,
}

impl Case {
    pub fn random(random: &mut StdRng, is_read: bool) -> Case {
        let writes = [Kind::Put, Kind::Remove, Kind::CompareAndSet, Kind::Batch, Kind::Txn, Kind::Txn];
        let kind = if is_read { Kind::Get } else { writes[random.random_range(0..writes.len())] };
        let mut case = Case::default();
        let is_guarded = !is_read && random.random_ratio(1, 5);
        case.packed = case.pack(random, kind, is_guarded);
        case
    }

    fn key(&mut self, random: &mut StdRng, verbs: &[&'static str]) -> &'static [u8] {
        let key = random_node(random);
        self.needs.extend(verbs.iter().map(|verb| (*verb, key)));
        key.as_bytes()
    }

    fn pack(&mut self, random: &mut StdRng, kind: Kind, is_guarded: bool) -> Vec<u8> {
        let mut inner = Vec::new();
        let mut packed = Vec::new();
        let op = match kind {
            Kind::Get => Op::new(kind, self.key(random, &["read"]), b""),
            Kind::Put => Op::new(kind, self.key(random, &["write"]), b"changed"),
            Kind::Remove => Op { recursive: true, ..Op::new(kind, self.key(random, &["write"]), b"") },
            Kind::CompareAndSet => {
                Op { expect: Some(b"changed"), ..Op::new(kind, self.key(random, &["read", "write"]), b"") }
            }
            Kind::Batch => {
                inner = [(); 2].map(|()| self.pack(random, Kind::Put, false)).concat();
                Op::new(kind, b"", &inner)
            }
            _ => {
                let [then_ops, else_ops] = &[(); 2].map(|()| {
                    let kind = [Kind::Get, Kind::Put, Kind::Remove][random.random_range(0..3)];
                    self.pack(random, kind, false)
                });
                let relation = if random.random() { Relation::Equal } else { Relation::NotEqual };
                let compare = Compare {
                    target: Target::Value,
                    relation,
                    key: self.key(random, &["read"]),
                    operand: b"x",
                };
                Txn { compares: vec![compare], then_ops, else_ops }.pack(&mut inner);
                Op::new(kind, b"", &inner)
            }
        };
        Op { guard: is_guarded.then(|| (1, self.key(random, &["read"]))), ..op }.pack(&mut packed);
        packed
    }
}
