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
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    fn access(endpoint: &str, is_virtual_hosted: bool) -> Access {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", &is_virtual_hosted.to_string()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Access { endpoint: Some(endpoint.to_owned()), variables, ..Access::default() }
    }

    /// Starts a server that answers a listing with its list of buckets, and then a read with this error code.
    fn server_without_files(code: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let answers = [
            (200, "<ListAllMyBucketsResult/>".to_owned()),
            (404, format!("<Error><Code>{code}</Code></Error>")),
        ];
        std::thread::spawn(move || {
            for (status, body) in answers {
                let (mut client, _) = listener.accept().unwrap();
                BufReader::new(&client).lines().find(|line| line.as_ref().unwrap().is_empty());
                let length = body.len();
                write!(
                    client,
                    "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        endpoint
    }

    #[tokio::test]
    async fn a_missing_bucket_is_not_vacant() {
        let open =
            |code| Location::open("s3://bucket/dtkv", &access(&server_without_files(code), false)).unwrap();
        assert!(open("NoSuchKey").is_vacant().await.unwrap());
        let error = open("NoSuchBucket").is_vacant().await.unwrap_err().to_string();
        assert!(error.contains("NoSuchBucket"), "{error}");
    }

    #[test]
    fn a_virtual_hosted_endpoint_must_name_the_bucket() {
        let open = |endpoint| Location::open("s3://bucket/dtkv", &access(endpoint, true)).map(drop);
        assert!(open("https://localhost:1").unwrap_err().to_string().contains("must name the bucket"));
        assert!(open("https://buckets.localhost:1").is_err());
        open("https://bucket.localhost:1").unwrap();
        open("https://localhost:1/bucket").unwrap();
    }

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
