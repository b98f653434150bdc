//! The storage class of the specification, and the record of it on each claim.

use super::world::World;
use crate::observed::{Binding, Volume};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Storage {
    class: &'static str,
    /// The class that each claim was made for, by its uid.
    classes: BTreeMap<String, &'static str>,
}

impl Storage {
    pub fn record(&mut self, volume: &Volume) {
        self.classes.insert(volume.uid.clone(), self.class);
    }
}

impl World {
    /// A user edits the class; the first one is empty.
    pub fn change_class(&mut self, class: &'static str) {
        self.storage.class = class;
        self.change_specification();
    }

    pub fn observe_volume(&self, volume: &Volume) -> Volume {
        let class = self.storage.classes.get(&volume.uid);
        Volume {
            is_outdated: class.is_some_and(|class| *class != self.storage.class),
            is_unused: volume.binding != Binding::Bound && !self.disks.contains_key(&volume.uid),
            ..volume.clone()
        }
    }
}
