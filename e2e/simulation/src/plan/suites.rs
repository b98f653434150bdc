//! The fixed runs of the test scripts: the regression seeds, and the searches for planted mistakes.

use super::Addition::{self, *};
use dtkv_node_base::planted::Mistake::{self, *};

/// Seeds with a light load that together reach every condition of every addition.
pub const REGRESSION_SEEDS: &[(u64, &[Addition])] = &[
    (25, &[Splits, History, SlowLookups]),
    (2, &[PausesInWork, NoDial, SmallDisks, History]),
    (1, &[LongLinks, NarrowLinks, LargeRequests, Drift, SlowSyncs]),
    (7, &[Bursts, Greedy, Clones]),
    (7, &[Rebalancing]),
    (1, &[AcceptedLoss]),
];

/// Fallback seeds. Any change to nodes or clients changes the runs of the regression seeds, which may then miss a rare
/// condition by chance. Each of these seeds runs only while a condition of one of its additions is missing.
pub const SPARE_SEEDS: &[(u64, &[Addition])] = &[
    (5, &[Bursts]),
    (7, &[Bursts]),
    (6, &[Greedy]),
    (7, &[LargeRequests]),
    (21, &[Splits, History]),
    (25, &[History]),
    (10, &[Rebalancing]),
    (11, &[Rebalancing]),
    (14, &[Rebalancing]),
];

/// The planted mistakes that `--planted` searches for, with the additions that they need: those without a unit test, and
/// those that show that the rules of an addition can fail.
pub const SEARCHES: &[(&[Addition], &[Mistake])] = &[
    (&[], &[SeedNotSettled, GenerationKept, RevivalSkipsLog, ShorterLogRevived]),
    (&[SmallDisks], &[ReserveIgnoresOwed, FollowerFillsDisk]),
    (&[NarrowLinks, Bursts], &[SlowReaderClosed]),
    (&[Greedy], &[QuotaIgnored, AnswersUnbounded, ShareIgnored]),
    (
        &[Splits],
        &[
            WrongShardRemembered,
            ChildOpensEarly,
            SessionsNotCopied,
            RemovalsNotCopied,
            LevelCheckedEarly,
            DestroyMissesChild,
        ],
    ),
    (&[AcceptedLoss], &[IndexesUsedAgain]),
    (&[History, Splits], &[JournalNotSaved, JournalNotCopied, RemovedContentsNotRecorded]),
];

/// The additions with which `--planted` searches for a mistake; None if it leaves the mistake to unit tests.
pub fn additions_for(mistake: Mistake) -> Option<&'static [Addition]> {
    SEARCHES.iter().find(|(_, mistakes)| mistakes.contains(&mistake)).map(|(additions, _)| *additions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;
    use std::collections::BTreeSet;
    use std::path::Path;

    #[test]
    fn the_regression_seeds_have_every_addition() {
        for addition in Addition::value_variants() {
            assert!(REGRESSION_SEEDS.iter().any(|(_, all)| all.contains(addition)), "{addition:?}");
        }
    }

    /// The lines of all Rust files below the directory, without comments and the list of mistakes.
    fn read_code(directory: &Path, lines: &mut Vec<String>) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                read_code(&path, lines);
            } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("base/src/planted.rs")
            {
                let text = std::fs::read_to_string(&path).unwrap();
                lines.extend(text.lines().filter(|line| !line.trim().starts_with("//")).map(str::to_owned));
            }
        }
    }

    fn words(lines: &[String]) -> BTreeSet<&str> {
        lines.iter().flat_map(|line| line.split(|letter: char| !letter.is_alphanumeric())).collect()
    }

    #[test]
    fn every_mistake_is_in_the_product_and_a_test_or_a_search_plants_it() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut lines = Vec::new();
        read_code(&root.join("node"), &mut lines);
        // The simulated administrator can make a mistake too.
        read_code(&root.join("e2e/simulation/src/clients"), &mut lines);
        let (asking, others): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.contains("has("));
        let in_product = words(&asking);
        let in_tests = words(&others);
        for &mistake in Mistake::ALL {
            let name = format!("{mistake:?}");
            assert!(in_product.contains(&name[..]), "no code asks for {name}: delete it");
            assert!(
                in_tests.contains(&name[..]) || additions_for(mistake).is_some(),
                "nothing plants {name}: give it a unit test, or add it to SEARCHES"
            );
        }
    }
}
