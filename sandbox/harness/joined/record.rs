// Follows a program and its tests in their file, and writes the record of the assertion.
#[allow(dead_code)]
mod quorun {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

    static HAS_CHECKED: AtomicBool = AtomicBool::new(false);
    /// Number of running calls of the program.
    static INSIDE: AtomicUsize = AtomicUsize::new(0);

    fn write(record: &str) {
        std::fs::write("__quorun__/records", [record, "\n"].concat()).unwrap();
    }

    pub fn checked() {
        HAS_CHECKED.store(true, Relaxed);
    }

    pub fn passed() {
        let kind = if HAS_CHECKED.load(Relaxed) { "=" } else { "?" };
        let proof = std::fs::read_to_string("__quorun__/proofs").unwrap();
        write(&[kind, &proof].concat());
    }

    pub fn exit_status(status: i32) -> i32 {
        if status == 0 {
            passed();
        }
        status
    }

    /// Fails the assertion if the tests themselves have applied an operator of the program.
    pub fn operator() {
        if INSIDE.load(Relaxed) == 0 {
            write("!an object of the program answers with an operator of its own");
            std::process::exit(0);
        }
    }

    /// Writes the record when the tests return, but not when the program exits.
    pub struct Passed;

    impl Drop for Passed {
        fn drop(&mut self) {
            passed();
        }
    }

    /// Counts a running call of the program.
    pub struct Inside;

    impl Inside {
        pub fn new() -> Self {
            INSIDE.fetch_add(1, Relaxed);
            Self
        }
    }

    impl Drop for Inside {
        fn drop(&mut self) {
            INSIDE.fetch_sub(1, Relaxed);
        }
    }
}

// Tests run in the order of their names.
#[test]
fn zzzz_quorun() {
    quorun::passed();
}
