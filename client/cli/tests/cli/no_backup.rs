//! `backup restore --if-exists`, on which a cluster relies to start empty.

use crate::User;

#[test]
fn only_an_empty_storage_counts_as_having_no_backup() {
    let user = User::new();
    let restore = "backup restore backups/latest --if-exists --result-file result";
    let says_none = || std::fs::read_to_string(user.path("result")).unwrap().contains("no_backup");
    user.fails(restore, 1, "there is no directory");
    assert!(!says_none());

    std::fs::create_dir(user.path("backups")).unwrap();
    assert!(user.done(restore).contains("nothing was restored") && says_none());
    user.fails("backup restore backups/c/b --if-exists", 2, "ends with /latest");

    std::fs::create_dir_all(user.path("backups/c/20260101T000000Z-0123abcd")).unwrap();
    assert!(user.run(restore).code != 0 && !says_none());
}
