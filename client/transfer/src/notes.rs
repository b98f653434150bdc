//! Remarks for the user. Each appears once, with the first places that it applies to.

use crate::key;

const PLACES_MAX: usize = 5;

#[derive(Default)]
pub struct Notes(Vec<Note>);

struct Note {
    text: &'static str,
    places: Vec<String>,
    more: u64,
}

impl Notes {
    pub fn line(&mut self, text: &'static str, line: u32) {
        self.add(text, format!("line {line}"));
    }

    pub fn key(&mut self, text: &'static str, key: &[u8]) {
        self.add(text, key::show(key));
    }

    pub fn add(&mut self, text: &'static str, place: String) {
        match self.0.iter_mut().find(|note| note.text == text) {
            Some(note) if note.places.contains(&place) => {}
            Some(note) if note.places.len() < PLACES_MAX => note.places.push(place),
            Some(note) => note.more += 1,
            None => self.0.push(Note { text, places: vec![place], more: 0 }),
        }
    }

    pub fn texts(&self) -> Vec<String> {
        let text = |Note { text, places, more }: &Note| match more {
            0 => format!("{text} ({})", places.join(", ")),
            _ => format!("{text} ({} and {more} more)", places.join(", ")),
        };
        self.0.iter().map(text).collect()
    }
}
