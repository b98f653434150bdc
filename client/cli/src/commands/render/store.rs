//! The source of a template's keys: the current state, or the history with `--at`.

use crate::args::When;
use crate::commands::follow::{self, name_of, read_failure};
use crate::commands::history::{correct_ages, log_moment};
use dtkv_cli::error::CommandError;
use dtkv_client::history::Moment;
use dtkv_client::selection::{Nodes, Reach, Selection};
use dtkv_client::{Error, Group, ListOptions, Node};
use futures::TryStreamExt;
use tokio::sync::OnceCell;

pub struct Store {
    group: Group,
    at: Option<When>,
    /// `at`, corrected to the store's clock. It is computed on the first read, because asking for that clock needs a
    /// key that the caller may read.
    corrected: OnceCell<Moment>,
}

impl Store {
    pub fn new(group: Group, at: Option<When>) -> Store {
        Store { group, at: at.filter(|at| *at != When::Now), corrected: OnceCell::new() }
    }

    pub async fn read(&self, wanted: &Selection) -> Result<Nodes, CommandError> {
        let Some(at) = self.at else { return follow::read(&self.group, wanted).await };
        let mut nodes = Nodes::default();
        for (key, reach) in wanted.iter() {
            let moment = *self.corrected.get_or_try_init(|| self.correct(at, key)).await?;
            self.read_past(key, reach, moment, &mut nodes).await?;
        }
        Ok(nodes)
    }

    async fn correct(&self, mut at: When, key: &[u8]) -> Result<Moment, CommandError> {
        correct_ages(&self.group, &String::from_utf8_lossy(key), [&mut at]).await?;
        log_moment(Some(at));
        Ok(at.into())
    }

    async fn read_past(
        &self,
        key: &[u8],
        reach: Reach,
        moment: Moment,
        nodes: &mut Nodes,
    ) -> Result<(), CommandError> {
        let failure = |error: Error| CommandError::from(error).at(format!("cannot read {}", name_of(key)));
        let top = self.group.get_at(key, moment).await.map_err(failure)?;
        let has_tree = reach == Reach::Tree && top.as_ref().is_some_and(|top| top.dir);
        nodes.add(top).map_err(read_failure)?;
        if !has_tree {
            return Ok(());
        }
        let options = ListOptions { recursive: true, ..ListOptions::default() };
        let mut below = self.group.list_all_at(key, moment, options);
        while let Some(node) = below.try_next().await.map_err(failure)? {
            // The listing leaves out the directories above the partitions.
            let ends = (key.len() + 1..node.key.len()).filter(|end| node.key[*end] == b'.');
            let missing = ends.map(|end| node.key.slice(..end)).filter(|parent| nodes.get(parent).is_none());
            let parents = Vec::from_iter(missing.map(|key| Node { key, dir: true, ..Node::default() }));
            nodes.add(parents.into_iter().chain([node])).map_err(read_failure)?;
        }
        Ok(())
    }
}
