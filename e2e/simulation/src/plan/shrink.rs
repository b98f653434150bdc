//! Shrinks a failing run to its fewest faults, by delta debugging.

use anyhow::Result;

/// Removes ever smaller chunks of the faults, until no single one can be removed. `first_failing` runs candidate lists,
/// and returns the position of the first that still fails.
///
/// # Errors
/// Those of `first_failing`.
pub fn fewest(
    mut faults: Vec<usize>,
    mut first_failing: impl FnMut(&[Vec<usize>]) -> Result<Option<usize>>,
) -> Result<Vec<usize>> {
    let mut part = faults.len().div_ceil(2);
    while part > 0 && !faults.is_empty() {
        let without =
            |left_out: &[usize]| faults.iter().copied().filter(|it| !left_out.contains(it)).collect();
        // From the end, because faults after the violation do not matter.
        let mut candidates: Vec<Vec<usize>> = faults.rchunks(part).map(without).collect();
        match first_failing(&candidates)? {
            Some(position) => faults = candidates.swap_remove(position),
            None => part /= 2,
        }
        part = part.min(faults.len().div_ceil(2));
    }
    Ok(faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_faults_that_are_needed_stay() {
        for needed in [vec![], vec![1], vec![40], vec![3, 17, 18, 39]] {
            let fails = |faults: &Vec<usize>| needed.iter().all(|fault| faults.contains(fault));
            assert_eq!(fewest((1..=40).collect(), |tried| Ok(tried.iter().position(fails))).unwrap(), needed);
        }
    }
}
