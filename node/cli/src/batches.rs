//! Groups of files that travel in one request.

/// Size of a block of a tar archive, in bytes.
const BLOCK: u64 = 512;
/// Size of the blocks that end an archive, in bytes.
pub const ARCHIVE_END: u64 = 2 * BLOCK;

/// Returns the most that an entry takes in a tar archive, in bytes.
pub fn archived_size(texts: &[&str], size: u64) -> u64 {
    /// Room for a name or a target in a header, in bytes. A longer one is an entry of its own.
    const SHORT: usize = 99;
    let entry = |size: u64| BLOCK + size.next_multiple_of(BLOCK);
    let long = texts.iter().filter(|text| text.len() > SHORT);
    entry(size) + long.map(|text| entry(text.len() as u64 + 1)).sum::<u64>()
}

/// Splits items into consecutive groups with at most `limit` of total size. A larger item is alone.
pub fn groups<T>(items: &[T], limit: u64, size: impl Fn(&T) -> u64) -> Vec<&[T]> {
    let mut groups = Vec::new();
    let mut start = 0;
    let mut total = 0;
    for (index, item) in items.iter().enumerate() {
        let size = size(item);
        if index > start && total + size > limit {
            groups.push(&items[start..index]);
            start = index;
            total = 0;
        }
        total += size;
    }
    if start < items.len() {
        groups.push(&items[start..]);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_item_is_alone() {
        let expected: [&[u64]; 4] = [&[9], &[1, 4], &[6], &[0, 5]];
        assert_eq!(groups(&[9, 1, 4, 6, 0, 5], 5, |size| *size), expected);
        assert!(groups(&[], 5, |size: &u64| *size).is_empty());
    }
}
