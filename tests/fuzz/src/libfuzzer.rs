//! Driver of libFuzzer within a test.

#![allow(unsafe_code, reason = "libFuzzer has only an interface for C")]

use std::cell::Cell;
use std::ffi::{CString, c_char, c_int};
use std::{env, fs, mem, ptr, slice};

use crate::Inputs;

type Property<'a> = &'a dyn Fn(&[u8]) -> bool;

thread_local! {
    static PROPERTY: Cell<Option<Property<'static>>> = const { Cell::new(None) };
}

unsafe extern "C" {
    fn LLVMFuzzerRunDriver(
        count: *mut c_int,
        arguments: *mut *const *const c_char,
        callback: extern "C" fn(*const u8, usize) -> c_int,
    ) -> c_int;
}

/// Checks one input. A panic cannot leave this function: it aborts, and libFuzzer saves the input.
extern "C" fn check(data: *const u8, size: usize) -> c_int {
    // SAFETY: libFuzzer passes an allocation of `size` bytes, which lives until this returns.
    let input = unsafe { slice::from_raw_parts(data, size) };
    PROPERTY.get().expect("a property")(input);
    0
}

/// Fuzzes in the directory `QUORUN_FUZZ` with the options `QUORUN_FUZZ_OPTIONS`, and ends the process.
/// Returns if no directory is named.
pub fn run_if_asked(inputs: &Inputs<'_>, property: Property<'_>) {
    let Ok(directory) = env::var("QUORUN_FUZZ") else {
        return;
    };
    fs::create_dir_all(format!("{directory}/corpus")).expect("the corpus");
    for (n, example) in inputs.examples.iter().enumerate() {
        fs::write(format!("{directory}/corpus/example-{n}"), example).expect("an example");
    }
    let words = inputs.words.iter().map(|word| {
        let bytes = word.bytes().map(|byte| format!("\\x{byte:02x}"));
        format!("\"{}\"\n", bytes.collect::<String>())
    });
    fs::write(format!("{directory}/words"), words.collect::<String>()).expect("the words");
    let own = [
        "fuzz".to_owned(),
        format!("{directory}/corpus"),
        format!("-dict={directory}/words"),
        format!("-artifact_prefix={directory}/"),
    ];
    let options = env::var("QUORUN_FUZZ_OPTIONS").unwrap_or_default();
    let arguments = own.iter().map(String::as_str);
    let arguments: Vec<CString> = (arguments.chain(options.split_whitespace()))
        .map(|argument| CString::new(argument).expect("an option"))
        .collect();
    let mut pointers: Vec<_> = arguments.iter().map(|argument| argument.as_ptr()).collect();
    let mut count = c_int::try_from(pointers.len()).expect("few options");
    pointers.push(ptr::null());
    // SAFETY: The property and the arguments outlive the driver, which ends the process. The set of
    // signals is initialized before it is used.
    unsafe {
        PROPERTY.set(Some(mem::transmute::<Property<'_>, Property<'static>>(
            property,
        )));
        // libFuzzer notices a timeout only if its own thread gets the alarm. The script blocks the
        // signal for the whole process.
        let mut alarm = mem::zeroed();
        libc::sigemptyset(&raw mut alarm);
        libc::sigaddset(&raw mut alarm, libc::SIGALRM);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &raw const alarm, ptr::null_mut());
        LLVMFuzzerRunDriver(&raw mut count, &mut pointers.as_ptr(), check);
    }
    unreachable!("libFuzzer ends the process");
}
