//! `If-Match` and `If-None-Match`. The ETag of a node is its update index.

use super::exchange::Exchange;
use super::parameters::{IF_MATCH, IF_NONE_MATCH};
use super::problem::ProblemDetails;
use dtkv_contract::v1::compare::{Relation, Target};
use dtkv_contract::v1::{self, Code};

/// The conditions of one request.
pub struct Conditions {
    one_of: Option<Tags>,
    none_of: Option<Tags>,
}

enum Tags {
    Any,
    List(Vec<Tag>),
}

#[derive(Clone, Copy, PartialEq)]
enum Tag {
    Index(u64),
    /// A weak ETag in `If-Match`, which never matches there.
    Weak,
    /// An ETag that is no index, and so matches no node.
    Foreign,
}

impl Tags {
    /// Quotes are optional, because shells remove them.
    fn read(list: &str, may_be_weak: bool) -> Tags {
        let read = |tag: &str| match tag.strip_prefix("W/") {
            Some(_) if !may_be_weak => Tag::Weak,
            strong => strong.unwrap_or(tag).trim_matches('"').parse().map_or(Tag::Foreign, Tag::Index),
        };
        let tags: Vec<&str> = list.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect();
        if !tags.is_empty() && tags.iter().all(|tag| *tag == "*") {
            Tags::Any
        } else {
            Tags::List(tags.into_iter().map(read).collect())
        }
    }

    fn contain(&self, index: u64) -> bool {
        match self {
            Tags::Any => true,
            Tags::List(tags) => tags.contains(&Tag::Index(index)),
        }
    }
}

/// The indexes that a node other than the root can have.
fn indexes(tags: &[Tag]) -> Vec<u64> {
    tags.iter()
        .filter_map(|tag| if let Tag::Index(index @ 1..) = tag { Some(*index) } else { None })
        .collect()
}

fn never_matches(tags: &[Tag]) -> ProblemDetails {
    ProblemDetails::from(Code::CasMismatch).because(if tags.contains(&Tag::Weak) {
        "If-Match has a weak ETag, as a compressing proxy makes it, and so never matches; send update_index, or leave out W/"
    } else {
        "If-Match names no ETag of a node; send the ETag or the update_index of a read"
    })
}

impl Conditions {
    pub fn of(exchange: &Exchange) -> Conditions {
        Conditions {
            one_of: exchange.header(IF_MATCH).map(|list| Tags::read(&list, false)),
            none_of: exchange.header(IF_NONE_MATCH).map(|list| Tags::read(&list, true)),
        }
    }

    /// For a read: whether the caller already has the node.
    pub fn is_unchanged(&self, node: &v1::Node) -> Result<bool, ProblemDetails> {
        if self.one_of.as_ref().is_some_and(|tags| !tags.contain(node.update_index)) {
            return Err(ProblemDetails::from(Code::CasMismatch).at(&node.key));
        }
        Ok(self.none_of.as_ref().is_some_and(|tags| tags.contain(node.update_index)))
    }

    /// Like [`Conditions::is_unchanged`], for a node without an ETag.
    pub fn is_unchanged_without_tag(&self, node: &v1::Node) -> Result<bool, ProblemDetails> {
        self.is_unchanged(&v1::Node { update_index: u64::MAX, ..node.clone() })
    }

    /// The comparisons that a write must make with the key's update index, which is 0 if the key does not exist.
    pub fn comparisons(&self) -> Result<Vec<(Relation, u64)>, ProblemDetails> {
        let mut all = match &self.one_of {
            None => Vec::new(),
            Some(Tags::Any) => vec![(Relation::NotEqual, 0)],
            Some(Tags::List(tags)) => match indexes(tags)[..] {
                [] => return Err(never_matches(tags)),
                [index] => vec![(Relation::Equal, index)],
                _ => return Err(ProblemDetails::invalid("a write takes only one ETag in If-Match")),
            },
        };
        match &self.none_of {
            None => {}
            Some(Tags::Any) => all.push((Relation::Equal, 0)),
            // Ignoring an invalid list would make the write unconditional.
            Some(Tags::List(tags)) if tags.is_empty() || indexes(tags).len() < tags.len() => {
                return Err(ProblemDetails::invalid(
                    "If-None-Match must be * without quotes, or ETags of nodes like \"15\"",
                ));
            }
            Some(Tags::List(tags)) => {
                all.extend(indexes(tags).into_iter().map(|index| (Relation::NotEqual, index)))
            }
        }
        Ok(all)
    }
}

/// A comparison as the condition of a transaction.
pub fn compare(exchange: &Exchange, (relation, index): (Relation, u64)) -> v1::Compare {
    v1::Compare {
        key: exchange.key.clone(),
        relation: relation.into(),
        target: Some(Target::UpdateIndex(index)),
    }
}
