//! What to do about a data directory that cannot be read or written.

/// The suffix of the error for a damaged table that a running node has found.
pub(crate) const REWRITTEN_AT_START: &str = "the next start rewrites the damaged tables";

/// Fragments of the operating system's errors, which RocksDB passes on, and what to do about them.
const KNOWN: [(&[&str], &str); 7] = [
    (
        &[REWRITTEN_AT_START],
        "Restart the node on the same directory: its replicas then copy what they have lost from the other nodes. Check \
         the disk of node.data_dir; see also the kernel's log",
    ),
    (
        &["no space left", "quota exceeded"],
        "Free space on the disk of node.data_dir, then restart the node on the same directory: no acknowledged write \
         is lost. node.disk_reserve_bytes sets how early writes that grow the data are refused",
    ),
    (
        &["too many open files"],
        "Raise the limit of open files (ulimit -n, or LimitNOFILE= of systemd), then restart the node on the same \
         directory: no acknowledged write is lost",
    ),
    (
        &["permission denied", "operation not permitted"],
        "Make the user that runs the node the owner of node.data_dir and every file in it (chown -R), then restart \
         the node on the same directory: no acknowledged write is lost",
    ),
    (
        &["read-only file system"],
        "Mount the file system of node.data_dir for writing, then restart the node on the same directory. If it \
         became read-only by itself, its disk had an error; see the kernel's log",
    ),
    (
        &["not a directory", "file exists"],
        "Set node.data_dir to a directory: this path, or a part of it, is a file",
    ),
    (
        &["corruption", "cannot be decoded"],
        "The disk has damaged data, and this node must not vote with it again. Remove the node from its groups, and add \
         a new one with a new id and an empty directory",
    ),
];

const DEFAULT_ADVICE: &str = "Check the disk of node.data_dir; see also the kernel's log. If the disk is healthy, restart the \
                         node on the same directory. If it has lost data, remove the node from its groups, and add a \
                         new one with a new id and an empty directory";

/// The advice for an operator that fits this error message.
pub fn advice(cause: &str) -> &'static str {
    let cause = cause.to_ascii_lowercase();
    let known = KNOWN.iter().find(|(words, _)| words.iter().any(|words| cause.contains(words)));
    known.map_or(DEFAULT_ADVICE, |(_, advice)| advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_needs_something_else() {
        for (cause, expected) in [
            ("IO error: No space left on device: While appending to file: /d/db/000123.log", "Free space"),
            ("No space left on device (os error 28)", "Free space"),
            ("Disk quota exceeded (os error 122)", "Free space"),
            (
                "IO error: While open a file for appending: /d/db/000123.sst: Too many open files",
                "LimitNOFILE",
            ),
            ("IO error: while open a file for lock: /d/db/LOCK: Permission denied", "chown"),
            ("Read-only file system (os error 30)", "for writing"),
            ("File exists (os error 17)", "to a directory"),
            ("Corruption: block checksum mismatch", "must not vote"),
            ("IO error: While fsync: /d/db/000123.log: Input/output error", "Check the disk"),
        ] {
            let advice = advice(cause);
            assert!(advice.contains(expected), "{cause}: {advice}");
            let is_intact = !cause.contains("Corruption") && !cause.contains("Input/output");
            assert_eq!(is_intact, !advice.contains("new id"), "{cause}: {advice}");
        }
    }
}
