//! The names that a hidden test case can show. A program can choose among them, as it chooses its exit
//! code, so there are no more of them than there are exit codes.

/// Types of the standard libraries, by their common prefix.
const TYPES: [(&str, &str); 5] = [
    (
        "",
        "ArgumentCountError ArgumentError ArithmeticError AssertionError AttributeError BoundsError \
         DivideError DivisionByZeroError Division_by_zero EOFError Error Exception Failure \
         FileNotFoundError FloatDomainError FrozenError FunctionClauseError ImportError IndexDefect \
         IndexError InvalidArgumentException Invalid_argument KeyError MatchError MethodError \
         ModuleNotFoundError NameError NoMethodError NotImplementedError Not_found OSError \
         OutOfRangeException OverflowError RangeError RecursionError ReferenceError RuntimeError \
         RuntimeException StopIteration SyntaxError SystemStackError TypeError UnboundLocalError \
         UnicodeDecodeError ValueError ZeroDivisionError",
    ),
    (
        "java.lang.",
        "ArithmeticException ArrayIndexOutOfBoundsException AssertionError ClassCastException \
         Exception ExceptionInInitializerError IllegalArgumentException IllegalStateException \
         IndexOutOfBoundsException NegativeArraySizeException NullPointerException \
         NumberFormatException RuntimeException StackOverflowError StringIndexOutOfBoundsException \
         UnsupportedOperationException",
    ),
    (
        "java.util.",
        "ConcurrentModificationException EmptyStackException InputMismatchException \
         NoSuchElementException",
    ),
    (
        "System.",
        "ArgumentException ArgumentNullException ArgumentOutOfRangeException \
         Collections.Generic.KeyNotFoundException DivideByZeroException Exception FormatException \
         IndexOutOfRangeException InvalidCastException InvalidOperationException \
         NotImplementedException NullReferenceException OverflowException StackOverflowException",
    ),
    (
        "std::",
        "bad_array_new_length bad_function_call bad_optional_access invalid_argument length_error \
         logic_error out_of_range overflow_error runtime_error",
    ),
];

/// Kinds of errors that have no types, each with the phrases that tell them apart.
#[rustfmt::skip] // a table
const UNTYPED: [(&str, &[&str]); 9] = [
    ("AddressSanitizer", &[
        "heap-buffer-overflow", "stack-buffer-overflow", "stack-buffer-underflow",
        "global-buffer-overflow", "container-overflow", "heap-use-after-free",
        "stack-use-after-return", "stack-use-after-scope", "double-free", "alloc-dealloc-mismatch",
        "stack-overflow", "SEGV", "FPE",
    ]),
    ("SQL error", &[]),
    ("assertion failed", &[]),
    ("die", &["division by zero"]),
    ("error", &["division by 0", "command not found", "unbound variable", "nil value", "out of bounds"]),
    ("fatal error", &["stack overflow", "deadlock", "out of range"]),
    ("panic", &[
        "index out of range", "index out of bounds", "slice bounds out of range", "divide by zero",
        "nil pointer dereference", "nil map", "interface conversion", "overflow", "already borrowed",
        "`Option::unwrap()` on a `None` value", "`Result::unwrap()` on an `Err` value",
    ]),
    ("thrown value", &[]),
    ("undefined behavior", &["integer overflow", "null pointer", "out of bounds", "division by zero"]),
];

pub(super) fn is_kind(kind: &str) -> bool {
    let is_type = TYPES.iter().any(|(prefix, names)| {
        kind.strip_prefix(prefix)
            .is_some_and(|own| names.split(' ').any(|name| name == own))
    });
    is_type || UNTYPED.iter().any(|(name, _)| *name == kind)
}

/// Returns the well-known phrase in the text of an error that has no type.
pub(super) fn phrase(kind: &str, text: &str) -> Option<&'static str> {
    let (_, phrases) = UNTYPED.iter().find(|(name, _)| *name == kind)?;
    phrases.iter().copied().find(|phrase| text.contains(phrase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_carries_less_than_a_byte() {
        let types = TYPES.iter().map(|(_, names)| names.split(' ').count());
        let untyped = UNTYPED.iter().map(|(_, phrases)| 1 + phrases.len());
        assert!(types.chain(untyped).sum::<usize>() < 240);
    }
}
