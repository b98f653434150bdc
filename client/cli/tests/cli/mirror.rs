//! What `dtkv mirror` refuses before it reads a key. The tests on clusters have the rest.

use crate::User;

#[test]
fn a_source_that_does_not_mark_temporary_nodes_is_refused() {
    let user = User::new();
    user.world.create_keyspace("from", 1, 0, 1);
    user.world.create_keyspace("to", 2, 0, 1);
    let line = format!("-K from mirror --to {} --to-keyspace to", user.fake.address);
    user.fails(&line, 1, "node 1 of the source does not mark the events of temporary nodes");
}

#[test]
fn bad_arguments_are_named() {
    let user = User::new();
    let to = format!("--to {}", user.fake.address);
    user.fails(&format!("mirror {to}"), 2, "a mirror needs a keyspace");
    user.fails(&format!("-K from mirror %mirror.a {to}"), 2, "choose another directory");
    user.fails(&format!("-K from mirror {to} --hold 500ms"), 2, "at least 1s");
    user.fails(&format!("-K from mirror {to}"), 1, "source: ");
}
