//! Client ids that belong to an identity, so that nobody else can act as the owner of its temporary nodes and locks.
//!
//! Such an id is a UUID of version 8. Its first 8 bytes are those of the identity's SHA-256, apart from the version.

use crate::sha256;

const VERSION_AT: usize = 6;
const VERSION: u8 = 0x80;

/// The first bytes of all client ids of an identity.
pub fn prefix(identity: &str) -> [u8; 8] {
    let mut prefix = [0; 8];
    prefix.copy_from_slice(&sha256(identity.as_bytes())[..8]);
    prefix[VERSION_AT] = prefix[VERSION_AT] & 0x0f | VERSION;
    prefix
}

/// Whether this id belongs to an identity.
pub fn is_bound(id: &[u8]) -> bool {
    id.get(VERSION_AT).is_some_and(|byte| byte & 0xf0 == VERSION)
}

/// Deterministically maps an id to one that belongs to this identity. An id that already does is unchanged.
pub fn bind(identity: &str, id: [u8; 16]) -> [u8; 16] {
    let prefix = prefix(identity);
    if id.starts_with(&prefix) {
        return id;
    }
    let mut bound = [0; 16];
    bound[..8].copy_from_slice(&prefix);
    bound[8..].copy_from_slice(&sha256(&id)[..8]);
    // The variant of a UUID.
    bound[8] = bound[8] & 0x3f | 0x80;
    bound
}

/// The id of the owner with this name, before it is bound.
pub fn named(name: &[u8]) -> [u8; 16] {
    derive(&[b"owner", name])
}

/// A UUID of version 4 that depends on these parts alone. Stored nodes contain such ids, so this must never change.
pub fn derive(parts: &[&[u8]]) -> [u8; 16] {
    let hash = sha256(&parts.iter().flat_map(|part| sha256(part)).collect::<Vec<u8>>());
    let mut id: [u8; 16] = std::array::from_fn(|at| hash[at]);
    id[VERSION_AT] = id[VERSION_AT] & 0x0f | 0x40;
    id[8] = id[8] & 0x3f | 0x80;
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_id() {
        assert_eq!(u128::from_be_bytes(named(b"web-1")), 0xe711_9513_f45a_4829_9bef_d618_0bae_7a59);
    }

    #[test]
    fn bound_ids_depend_on_identity_and_id_and_are_bound_only_once() {
        let bound = bind("token:a", [7; 16]);
        assert!(is_bound(&bound) && !is_bound(&[7; 16]));
        assert_eq!(bind("token:a", bound), bound);
        assert_ne!(bind("token:b", [7; 16])[..8], bound[..8]);
        assert_ne!(bind("token:a", [8; 16]), bound);
    }
}
