//! Distinguishes an empty storage from one whose backups merely cannot be found.

use crate::{Location, Result, manifest};

impl Location {
    /// Whether this location has no subfolder and is not itself a backup. Any subfolder counts as content: it may hold
    /// the remains of a backup, or whole backups if the URL is too short.
    ///
    /// # Errors
    /// When the location does not exist, or cannot be read.
    pub async fn is_vacant(&self) -> Result<bool> {
        let folders = self.folders().await?;
        if folders.iter().any(|folder| folder.name() != "lost+found") {
            return Ok(false);
        }
        Ok(self.join(manifest::FILE).read(manifest::BYTES_MAX).await?.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Access;

    #[tokio::test]
    async fn only_a_location_that_was_read_and_has_no_trace_of_a_backup_is_vacant() {
        for (file, expected) in
            [("README", true), ("c/20260101T000000Z-0123abcd/part", false), (manifest::FILE, false)]
        {
            let root = Location::in_memory().join("root");
            assert!(root.is_vacant().await.unwrap());
            file.split('/').fold(root.clone(), |at, name| at.join(name)).write(vec![1]).await.unwrap();
            assert_eq!(root.is_vacant().await.unwrap(), expected, "{file}");
        }
        let directory = tempfile::tempdir().unwrap();
        let missing = format!("{}/missing", directory.path().display());
        assert!(Location::open(&missing, &Access::default()).unwrap().is_vacant().await.is_err());
    }
}
