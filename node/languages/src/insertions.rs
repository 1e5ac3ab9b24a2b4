//! Insertions into a source.

/// Texts with their offsets in the unchanged source. Texts at one offset keep their order.
#[derive(Default)]
pub(crate) struct Insertions<'a>(Vec<(usize, &'a str)>);

impl<'a> Insertions<'a> {
    pub(crate) fn add(&mut self, offset: usize, text: &'a str) {
        self.0.push((offset, text));
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn apply(mut self, source: &str) -> String {
        self.0.sort_by_key(|(offset, _)| *offset);

        let mut changed = String::new();
        let mut copied = 0;
        for (offset, text) in self.0 {
            changed.extend([&source[copied..offset], text]);
            copied = offset;
        }
        changed + &source[copied..]
    }
}
