//! Writes JSON or YAML in which a directory with the children `0` to `n` becomes a list. The whole tree is buffered,
//! because that is known only at the end of the directory, and a listing has `10` before `2`.

use super::nested::label;
use std::io::{self, Write};

const BYTES_MAX: usize = 256 << 20;
/// The memory overhead of a node, besides its name and value.
const NODE_BYTES: usize = 128;

enum Node {
    /// The value, already quoted for output.
    Value(String),
    Dir(Children),
}

type Children = Vec<(String, Node)>;

pub struct Lists {
    is_yaml: bool,
    top: Children,
    bytes: usize,
}

impl Lists {
    pub fn new(is_yaml: bool) -> Lists {
        Lists { is_yaml, top: Vec::new(), bytes: 0 }
    }

    /// Adds the next key of a listing.
    pub fn add(&mut self, parents: &[String], name: &str, value: String) {
        let mut children = &mut self.top;
        for parent in parents {
            if !matches!(children.last(), Some((last, Node::Dir(_))) if last == parent) {
                self.bytes += NODE_BYTES + parent.len();
                children.push((parent.clone(), Node::Dir(Vec::new())));
            }
            let Some((_, Node::Dir(inner))) = children.last_mut() else { unreachable!("it was just added") };
            children = inner;
        }
        self.bytes += NODE_BYTES + name.len() + value.len();
        children.push((name.to_owned(), Node::Value(value)));
    }

    pub fn check_size(&self) -> io::Result<()> {
        if self.bytes > BYTES_MAX {
            return Err(io::Error::other(format!(
                "--lists keeps at most {} MiB in memory; export a smaller directory, or leave the option out",
                BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

    pub fn finish(self, to: &mut impl Write) -> io::Result<()> {
        match (self.top.is_empty(), self.is_yaml) {
            (true, _) => write!(to, "{{}}")?,
            (false, true) => write_yaml(self.top, "", to)?,
            (false, false) => write_json(self.top, "", to)?,
        }
        writeln!(to)
    }
}

/// Returns whether the children are the items of a list, and if so sorts them.
fn sort_items(children: &mut Children) -> bool {
    let position = |name: &str| name.parse::<usize>().ok().filter(|number| number.to_string() == name);
    let is_list = children.iter().all(|(name, _)| position(name).is_some_and(|at| at < children.len()));
    if is_list {
        children.sort_by_cached_key(|(name, _)| position(name));
    }
    is_list
}

fn write_json(mut children: Children, indent: &str, to: &mut impl Write) -> io::Result<()> {
    let is_list = sort_items(&mut children);
    let inner = format!("{indent}  ");
    let (open, close) = if is_list { ("[", "]") } else { ("{", "}") };
    for (at, (name, node)) in children.into_iter().enumerate() {
        write!(to, "{}\n{inner}", if at == 0 { open } else { "," })?;
        if !is_list {
            write!(to, "{} ", label(&name, &inner, false))?;
        }
        match node {
            Node::Value(value) => write!(to, "{value}")?,
            Node::Dir(children) => write_json(children, &inner, to)?,
        }
    }
    write!(to, "\n{indent}{close}")
}

/// The caller has already indented the first line, which may follow a list dash.
fn write_yaml(mut children: Children, indent: &str, to: &mut impl Write) -> io::Result<()> {
    let is_list = sort_items(&mut children);
    let inner = format!("{indent}  ");
    for (at, (name, node)) in children.into_iter().enumerate() {
        if at > 0 {
            write!(to, "\n{indent}")?;
        }
        write!(to, "{}", if is_list { "-".to_owned() } else { label(&name, indent, true) })?;
        match node {
            Node::Value(value) => write!(to, " {value}")?,
            Node::Dir(children) => {
                write!(to, "{}", if is_list { " ".to_owned() } else { format!("\n{inner}") })?;
                write_yaml(children, &inner, to)?;
            }
        }
    }
    Ok(())
}
