// Runs the cases of a Rust program, with and without a signature.

/// Names that problems assume.
pub mod assumed {
    pub use std::cell::RefCell;
    pub use std::cmp::{Reverse, max, min};
    pub use std::collections::*;
    pub use std::rc::Rc;
}

/// Imports all names of these modules, unless the program has its own. The compiler would suggest
/// the program's missing imports beside a `use` that does not come from a macro.
macro_rules! import {
    ($($module:ident),*) => {
        #[allow(unused_imports)]
        use crate::quorun::{$($module::*),*};
    };
}
pub(crate) use import;

/// Writes the record that `call` returns for each case, or the message of a panic. It leaks what
/// lasts until the end, because code that drops it would have to be compiled.
fn each_case(call: impl Fn(&'static [u8]) -> &'static [u8]) {
    use std::io::{Read, Write};
    use std::mem::{ManuallyDrop, forget};

    let mut input = ManuallyDrop::new(Vec::new());
    let read = ManuallyDrop::new(std::io::stdin().read_to_end(&mut input));
    let file = ManuallyDrop::new(std::fs::File::create("__quorun__/records"));
    let (Ok(_), Ok(records)) = (&*read, &*file) else {
        panic!("the cases cannot be read or recorded");
    };
    let input: &[u8] = ManuallyDrop::into_inner(input).leak();

    let mut start = 0;
    while start < input.len() {
        let end = end_of(input, start, 0);
        let case = std::panic::AssertUnwindSafe(|| call(&input[start..end]));
        match &*ManuallyDrop::new(std::panic::catch_unwind(case)) {
            Ok(record) => append(records, record),
            Err(cause) => {
                let text = match (cause.downcast_ref::<String>(), cause.downcast_ref::<&str>()) {
                    (Some(text), _) => text.as_bytes(),
                    (_, Some(text)) => text.as_bytes(),
                    _ => b"Box<dyn Any>",
                };
                append(records, b"^panic: ");
                append(records, &text[..end_of(text, 0, b'\n')]);
                append(records, b"\n");
                std::process::exit(101);
            }
        }
        append(records, b"\n");

        if end - start < input.len() {
            print!("\0\x1e");
            eprint!("\0\x1e");
        }
        forget(std::io::stdout().flush());
        start = end + 1;
    }
}

/// Returns the offset of the next separator, or the length.
#[inline(never)]
fn end_of(bytes: &[u8], mut at: usize, separator: u8) -> usize {
    while at < bytes.len() && bytes[at] != separator {
        at += 1;
    }
    at
}

/// A file takes all bytes at once unless its disk is full.
#[inline(never)]
fn append(mut records: &std::fs::File, bytes: &[u8]) {
    let written = std::mem::ManuallyDrop::new(std::io::Write::write(&mut records, bytes));
    if !matches!(*written, Ok(length) if length == bytes.len()) {
        panic!("there is no room for the result");
    }
}
