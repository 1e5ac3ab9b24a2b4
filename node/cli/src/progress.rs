//! Progress bars. They draw nothing unless stderr is a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Returns a bar for this number of bytes.
pub fn bar(total: u64) -> ProgressBar {
    styled(
        total,
        "{bar:24} {bytes} of {total_bytes}  {bytes_per_sec}  {wide_msg}",
    )
}

/// Returns a bar that counts things, whose number is added later.
pub fn counter(things: &'static str) -> ProgressBar {
    styled(0, "{bar:24} {pos} of {len} {msg}, {eta} left").with_message(things)
}

fn styled(total: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("━╸ "));
    }
    bar
}
