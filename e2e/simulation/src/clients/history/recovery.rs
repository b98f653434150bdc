//! A further keyspace with a history, which is backed up, revived, destroyed and restored. Its past must stay as it was,
//! and the moments that were lost must be refused.

use super::diary::{Diary, Write};
use super::limits::{AMPLE, Limits, SLACK};
use super::reads::{self, moment_at};
use super::writes::{self, Writer};
use super::{DIRECTORY, Program, Shared, retry_until_ok};
use crate::clients::recovery::revival::{self, Loss};
use crate::time;
use crate::trace::{self, conditions, require};
use dtkv_backup::{Location, Progress, create, restore};
use dtkv_client::admin::{Admin, NewKeyspace};
use dtkv_client::history::Moment;
use dtkv_client::v1::failure::Reason;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const NAME: &str = "recovered";
const RULE: &str = "the history refuses the moments that a recovery has lost";

pub(in crate::clients) struct Recovered {
    program: Program,
    admin: Admin,
    diary: RefCell<Shared<Diary>>,
    diaries: Cell<u32>,
}

fn new_diary(number: u32) -> Shared<Diary> {
    Diary::new(format!("{DIRECTORY}.{number}"), Rc::new(RefCell::new(Limits::beginning_with(AMPLE))))
}

impl Recovered {
    pub async fn create(program: &Program) -> Recovered {
        let admin = program.client.admin().with_shards();
        let new = NewKeyspace::new(NAME).history(AMPLE);
        retry_until_ok("the recovered keyspace", async || Ok(admin.keyspace_create(&new).await?)).await;
        let program = writes::program_beside(program);
        let diary = RefCell::new(new_diary(0));
        Recovered { program, admin, diary, diaries: Cell::new(1) }
    }

    pub async fn round(&self) {
        self.write().await;
        let diary = self.diary.borrow().clone();
        let forgets = diary.borrow().forgets.len();
        let options = create::Options { keyspaces: [NAME.to_owned()].into(), ..Default::default() };
        let back_up = async || {
            Ok(create::create(&self.admin, &Location::in_memory(), &options, &Progress::default()).await?)
        };
        let (backup, ()) = tokio::join!(retry_until_ok("the backup of a history", back_up), self.write());
        let backed_up_at = time::now();
        self.write().await;
        let shard = backup.manifest.groups_and_shards().next().expect("it was asked for");
        let written = diary.borrow().writes.clone();
        let (saved, lost) = written.split_at(diary.borrow().writes_through(shard.index).len());

        let loss = Loss::new(&self.program, &self.admin, shard.id);
        loss.at_times(self.revive(&loss)).await;
        time::sleep(4 * SLACK).await;
        retry_until_ok("the destroy of a history", async || Ok(self.admin.keyspace_destroy(NAME).await?))
            .await;
        let options = restore::Options { keyspaces: [NAME.to_owned()].into(), ..Default::default() };
        let client = &self.program.client;
        let progress = Progress::default();
        let restore = async || Ok(restore::restore(client, &self.admin, &backup, &options, &progress).await?);
        retry_until_ok("the restore of a history", restore).await;

        diary.borrow_mut().rewind(saved, forgets);
        self.diary.replace(diary);
        let times = lost
            .iter()
            .filter(|write| write.began > backed_up_at)
            .map(|write| moment_at(write.ended + SLACK));
        self.check(&Vec::from_iter(indexes(lost).chain(times))).await;
        trace::count(conditions::HISTORY_RESTORED);
    }

    async fn write(&self) {
        for _ in 0..rand::random_range(1..8) {
            if !self.diary.borrow().borrow().is_open() {
                self.diary.replace(new_diary(self.diaries.replace(self.diaries.get() + 1)));
            }
            let writer = Writer::new(&self.program, NAME, self.diary.borrow().clone());
            writer.act().await;
            time::sleep(rand::random_range(0..4 * SLACK)).await;
        }
    }

    async fn revive(&self, loss: &Loss<'_>) {
        let revival::Revived { kept, last_index, .. } = loss.revive(self.write()).await;
        let diary = self.diary.borrow().clone();
        let written = diary.borrow().writes.clone();
        let (saved, later) = written.split_at(diary.borrow().writes_through(kept).len());
        let (unsure, lost) = later.split_at(later.partition_point(|write| write.index <= last_index));
        diary.borrow_mut().rewind(saved, 0);
        let doubted = |write: &Write| Write { index: u64::MAX, ended: u64::MAX, ..write.clone() };
        diary.borrow_mut().unsure.splice(..0, unsure.iter().map(doubted));
        // Without any write, the survivor may be from before the history was turned on.
        if !saved.is_empty() {
            self.check(&Vec::from_iter(indexes(lost))).await;
            trace::count(conditions::HISTORY_REVIVED);
        }
    }

    /// Checks the past both before and after further writes, which close the gap. Reads of the `lost` moments must be
    /// refused.
    async fn check(&self, lost: &[Moment]) {
        let group = self.program.client.keyspace(NAME);
        let diary = self.diary.borrow().clone();
        reads::read_whole(&self.program, &group, &diary).await;
        self.write().await;
        reads::read_whole(&self.program, &group, &diary).await;
        for moment in lost {
            let read = async || match group.get_at(DIRECTORY, *moment).await {
                Err(error) if error.reason() == Reason::NoHistory => Ok(None),
                found => Ok(Some(found?)),
            };
            let found = retry_until_ok("the read of a lost moment", read).await;
            require!(found.is_none(), RULE, "{moment:?} has {found:?}");
            trace::count(conditions::LOST_MOMENT_REFUSED);
        }
    }
}

fn indexes(writes: &[Write]) -> impl Iterator<Item = Moment> {
    writes.iter().map(|write| Moment::Index(write.index))
}
