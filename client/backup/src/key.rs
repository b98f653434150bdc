//! The encryption key of a backup. HKDF derives a separate subkey from it for each purpose.

use crate::{Error, Result, hex};
use aws_lc_rs::{aead, hkdf, hmac};
use base64::Engine;
use std::io::Read;
use std::path::Path;

const KEY_BYTES: usize = 32;
const FILE_BYTES_MAX: u64 = 1_024;

#[derive(Clone)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    /// Reads a key file, which holds 32 bytes: raw, in hex, or in base64.
    ///
    /// # Errors
    /// When the file cannot be read, or has any other content.
    pub fn read(path: &Path) -> Result<Key> {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| {
            Error::Invalid(format!("cannot read the key file {}: {error}", path.display()))
        })?;
        Key::parse(&bytes).ok_or_else(|| {
            Error::Invalid(format!(
                "the key file {} must have 32 bytes: as they are, as 64 hex digits, or in base64; make one with \
                 head -c 32 /dev/urandom | base64",
                path.display()
            ))
        })
    }

    /// Parses the content of a key file.
    pub fn parse(bytes: &[u8]) -> Option<Key> {
        if let Ok(raw) = bytes.try_into() {
            return Some(Key(raw));
        }
        let text: String = dtkv_client::input::read(bytes).ok()?.split_whitespace().collect();
        let decoded: Vec<u8> = if text.len() == 2 * KEY_BYTES {
            let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
            (0..KEY_BYTES).map(byte).collect::<Option<_>>()?
        } else {
            base64::engine::general_purpose::STANDARD.decode(text).ok()?
        };
        decoded.try_into().ok().map(Key)
    }

    /// A fingerprint of eight hex digits, which identifies the key without revealing it.
    pub fn id(&self) -> String {
        self.sign("id", b"")[..8].to_owned()
    }

    pub(crate) fn sign(&self, purpose: &str, message: &[u8]) -> String {
        hex(hmac::sign(&self.derive(b"", purpose, hmac::HMAC_SHA256), message).as_ref())
    }

    /// Derives the AES-GCM key for a salt. Each salt encrypts only one message, so the nonce can be constant.
    pub(crate) fn cipher(&self, salt: &[u8]) -> (aead::LessSafeKey, aead::Nonce) {
        let key = aead::LessSafeKey::new(self.derive(salt, "part", &aead::AES_256_GCM));
        (key, aead::Nonce::assume_unique_for_key([0; aead::NONCE_LEN]))
    }

    fn derive<L: hkdf::KeyType, K: for<'a> From<hkdf::Okm<'a, L>>>(
        &self,
        salt: &[u8],
        purpose: &str,
        kind: L,
    ) -> K {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let info = [purpose.as_bytes()];
        secret.expand(&info, kind).expect("HKDF yields up to 255 hashes").into()
    }
}
