//! Rotates a static token without downtime: nodes accept the new token before clients get it, and the old one for an
//! overlap period afterwards.

use dtkv_credentials::token::hash;
use dtkv_operator_decide::observed::Seconds;

/// The tokens of one identity. It has no `Debug`, to keep them out of logs.
pub struct Tokens {
    /// The token that clients get.
    pub current: String,
    /// The successor of `current`, which nodes are still loading.
    pub next: Option<String>,
    /// The hash of the previous token, and until when it is accepted.
    pub previous: Option<(String, Seconds)>,
}

impl Tokens {
    /// Advances the rotation by one step. `is_loaded` returns whether all nodes accept a hash.
    pub fn advance(&mut self, is_loaded: impl Fn(&str) -> bool, now: Seconds, overlap: Seconds) {
        self.previous.take_if(|(_, until)| now >= *until);
        if let Some(next) = self.next.take_if(|next| is_loaded(&hash(next))) {
            self.previous = Some((hash(&self.current), now + overlap));
            self.current = next;
        }
    }

    /// The hashes that nodes accept, sorted.
    pub fn hashes(&self) -> Vec<String> {
        let mut all: Vec<String> = self.next.iter().chain([&self.current]).map(|token| hash(token)).collect();
        all.extend(self.previous.iter().map(|(hash, _)| hash.clone()));
        all.sort();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_tokens_are_accepted_before_and_after_clients_get_the_new_one() {
        let mut tokens = Tokens { current: "old".into(), next: Some("new".into()), previous: None };
        for (now, loaded, current, accepts_old) in [
            (50, "old", "old", true),
            (60, "new", "new", true),
            (69, "new", "new", true),
            (70, "new", "new", false),
        ] {
            tokens.advance(|asked| asked == hash(loaded), now, 10);
            let accepted = ["old", "new"].map(|token| tokens.hashes().contains(&hash(token)));
            assert_eq!((tokens.current.as_str(), accepted), (current, [accepts_old, true]), "at {now}");
        }
    }
}
