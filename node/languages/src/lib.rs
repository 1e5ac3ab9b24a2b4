//! What Quorun knows about each language and each test framework.
