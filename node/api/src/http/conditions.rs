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
    /// Omits the tags that cannot match any node.
    Indexes(Vec<u64>),
}

impl Tags {
    /// Quotes are optional, because shells remove them.
    fn read(list: &str, may_be_weak: bool) -> Tags {
        let index = |tag: &str| {
            tag.strip_prefix("W/").filter(|_| may_be_weak).unwrap_or(tag).trim_matches('"').parse().ok()
        };
        if list == "*" {
            Tags::Any
        } else {
            Tags::Indexes(list.split(',').map(str::trim).filter_map(index).collect())
        }
    }

    fn contain(&self, index: u64) -> bool {
        match self {
            Tags::Any => true,
            Tags::Indexes(indexes) => indexes.contains(&index),
        }
    }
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

    /// For a write: how the update index, which is 0 without a node, must compare.
    pub fn comparisons(&self) -> Result<Vec<(Relation, u64)>, ProblemDetails> {
        let mut all = match &self.one_of {
            None => Vec::new(),
            Some(Tags::Any) => vec![(Relation::NotEqual, 0)],
            Some(Tags::Indexes(indexes)) => match indexes[..] {
                [] | [0] => {
                    return Err(
                        ProblemDetails::from(Code::CasMismatch).at("If-Match names no ETag of a node")
                    );
                }
                [index] => vec![(Relation::Equal, index)],
                _ => return Err(ProblemDetails::invalid("a write takes only one ETag in If-Match")),
            },
        };
        match &self.none_of {
            None => {}
            Some(Tags::Any) => all.push((Relation::Equal, 0)),
            Some(Tags::Indexes(indexes)) => all.extend(
                indexes.iter().filter(|index| **index != 0).map(|index| (Relation::NotEqual, *index)),
            ),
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
