//! The features of each family, with what they need and their trials. Every program doubles a number.

use super::Feature::{
    self, Assertions, Cells, Framework, Functions, Libraries, Modules, Signatures,
};
use super::usage::Usage;
use crate::Family::{
    self, Bash, C, CSharp, Cpp, Go, Java, JavaScript, Kotlin, Perl, Php, Python, Ruby, Rust,
    TypeScript,
};
use crate::families::go::GODS;

pub(super) const SIGNATURE: &str =
    r#"{"name": "twice", "parameters": [{"name": "n", "type": "int"}], "returns": "int"}"#;
pub(super) const TABLES: &str = r#"{
    "tables": [{"name": "Numbers", "columns": [{"name": "n", "type": "int"}]}],
    "columns": [{"name": "n", "type": "int"}]
}"#;

/// A feature of a family.
pub(super) struct Row {
    /// `None` for SQL, which has no family.
    pub(super) family: Option<Family>,
    pub(super) feature: Feature,
    /// Tools that must be installed.
    pub(super) needs: &'static str,
    pub(super) trial: Trial,
}

/// The parts of a trial that depend on the family.
#[derive(Clone, Copy)]
pub(super) enum Trial {
    /// The source of the function `twice`.
    Function(&'static str),
    /// The source for [`SIGNATURE`].
    Signature(&'static str),
    /// Such a source that uses an optional feature, how sources show that they do, and what tools
    /// print if it is missing.
    Optional {
        source: &'static str,
        usage: Usage,
        signs: &'static [&'static str],
    },
    /// A query of [`TABLES`].
    Query,
    /// A source, and an assertion about it.
    Assertion(&'static str, &'static str),
    /// A source and a test file, each with its name.
    UnitTest {
        source: (&'static str, &'static str),
        test: (&'static str, &'static str),
    },
    /// The language's name in sessions, and code.
    Cell(&'static str, &'static str),
}

const PYTHON_39: &str = "Python 3.9 or newer";
const NODE_18: &str = "Node 18 or newer";
const JAVA_17: &str = "Java 17 or newer";
const GCC: &str = "GCC and its standard library, new enough for the language's dialect";
pub(super) const NEWER: &str = "a newer or more complete toolchain";
const NODE_LIBRARIES: &str = "lodash and datastructures-js (npm install -g lodash @datastructures-js/{deque,heap,linked-list,priority-queue,queue,set,stack} priority-queue-5@npm:@datastructures-js/priority-queue@5)";

const PYTHON: &str = "def twice(n):\n    return 2 * n\n";
const JAVASCRIPT: &str = "function twice(n) { return 2 * n; }\n";
const TYPESCRIPT: &str = "function twice(n: number): number { return 2 * n; }\n";
const JAVA: &str = "class Solution { public static int twice(int n) { return 2 * n; } }\n";
const C_LIKE: &str = "int twice(int n);\nint twice(int n) { return 2 * n; }\n";
const GO: &str = "package main\n\nfunc twice(n int) int { return 2 * n }\n";
const RUST: &str = "pub fn twice(n: i32) -> i32 { 2 * n }\n";
const RUBY: &str = "def twice(n)\n  2 * n\nend\n";
const PHP: &str = "<?php\nfunction twice($n) { return 2 * $n; }\n";

const JAVASCRIPT_MODULE: (&str, &str) = ("twice.js", "exports.twice = (n) => 2 * n;\n");
const TYPESCRIPT_MODULE: (&str, &str) =
    ("twice.ts", "export const twice = (n: number) => 2 * n;\n");
const JEST_TEST: &str = "test('twice', () => expect(require('./twice').twice(4)).toBe(8));\n";

const OF_NODE: Trial = Trial::Optional {
    source: "function twice(n) {\n\
        for (const own of [Deque, MinHeap, LinkedList, MinPriorityQueue, Queue, EnhancedSet, Stack]) new own();\n\
        require('priority-queue-5');\n\
        return _.sum([n, n]);\n}\n",
    usage: Usage::Names {
        names: "_ Deque DoublyLinkedList DoublyLinkedListNode EnhancedSet Heap LinkedList LinkedListNode \
            MaxHeap MaxPriorityQueue MinHeap MinPriorityQueue PriorityQueue Queue Stack",
        imports: r#"['"](?:lodash|@datastructures-js/)"#,
    },
    signs: &[
        "Cannot find module 'lodash'",
        "Cannot find module '@datastructures-js/",
        "Cannot find module 'priority-queue-5'",
    ],
};

const NODE_20: &str = "Node 20.19 or 22.12, or newer";
const ES_MODULES: Trial = Trial::Optional {
    source: "function twice(n) {\n\
        require('fs').writeFileSync('two.js', 'export const two = 2;');\n\
        return require('./two.js').two * n;\n}\n",
    usage: Usage::Modules,
    signs: &[
        "Cannot use import statement outside a module",
        "Unexpected token 'export'",
        "is a CommonJS module",
        "ERR_REQUIRE_ESM",
    ],
};

const fn row(family: Family, feature: Feature, needs: &'static str, trial: Trial) -> Row {
    Row {
        family: Some(family),
        feature,
        needs,
        trial,
    }
}

#[rustfmt::skip]
pub(super) const TABLE: &[Row] = &[
    row(Python, Functions, PYTHON_39, Trial::Function(PYTHON)),
    row(Python, Signatures, PYTHON_39, Trial::Signature(PYTHON)),
    row(Python, Assertions, PYTHON_39, Trial::Assertion(PYTHON, "assert twice(4) == 8")),
    row(Python, Libraries, "sortedcontainers (pip install sortedcontainers)", Trial::Optional {
        source: "def twice(n):\n    return sum(SortedList([n, n]))\n",
        usage: Usage::Names { names: "SortedDict SortedList SortedSet", imports: r"(?:from|import)\s+sortedcontainers" },
        signs: &["No module named 'sortedcontainers'"],
    }),
    row(Python, Framework("unittest"), PYTHON_39, Trial::UnitTest {
        source: ("twice.py", PYTHON),
        test: ("test_twice.py", "import unittest\nfrom twice import twice\nclass Twice(unittest.TestCase):\n    def test_twice(self):\n        self.assertEqual(twice(4), 8)\n"),
    }),
    row(Python, Framework("pytest"), "pytest (pip install pytest)", Trial::UnitTest {
        source: ("twice.py", PYTHON),
        test: ("test_twice.py", "from twice import twice\ndef test_twice():\n    assert twice(4) == 8\n"),
    }),
    row(Python, Cells, PYTHON_39, Trial::Cell("python", "n = 4\nassert 2 * n == 8\n")),

    row(JavaScript, Functions, NODE_18, Trial::Function(JAVASCRIPT)),
    row(JavaScript, Signatures, NODE_18, Trial::Signature(JAVASCRIPT)),
    row(JavaScript, Assertions, NODE_18, Trial::Assertion(JAVASCRIPT, "require('assert').equal(twice(4), 8)")),
    row(JavaScript, Libraries, NODE_LIBRARIES, OF_NODE),
    row(JavaScript, Modules, NODE_20, ES_MODULES),
    row(JavaScript, Framework("node"), "Node 18.19 or newer", Trial::UnitTest {
        source: JAVASCRIPT_MODULE,
        test: ("twice.test.js", "const { describe, it } = require('node:test');\ndescribe('twice', () => {\n  it('doubles', () => require('assert').equal(require('./twice').twice(4), 8));\n});\n"),
    }),
    row(JavaScript, Framework("mocha"), "Mocha 10 or newer (npm install -g mocha)", Trial::UnitTest {
        source: JAVASCRIPT_MODULE,
        test: ("twice.test.js", "it('doubles', () => require('assert').equal(require('./twice').twice(4), 8));\n"),
    }),
    row(JavaScript, Framework("jest"), "Jest, as its extra image has it", Trial::UnitTest {
        source: JAVASCRIPT_MODULE,
        test: ("twice.test.js", JEST_TEST),
    }),
    row(JavaScript, Cells, "Python 3.9 and Node 18, or newer", Trial::Cell("javascript", "const n = 4;\nrequire('assert').equal(2 * n, 8);\n")),

    row(TypeScript, Functions, NODE_18, Trial::Function(TYPESCRIPT)),
    row(TypeScript, Signatures, NODE_18, Trial::Signature(TYPESCRIPT)),
    row(TypeScript, Assertions, NODE_18, Trial::Assertion(TYPESCRIPT, "require('assert').equal(twice(4), 8)")),
    row(TypeScript, Libraries, NODE_LIBRARIES, OF_NODE),
    row(TypeScript, Modules, NODE_20, ES_MODULES),
    row(TypeScript, Framework("node"), "Node 18.19 or newer, and esbuild (npm install -g esbuild)", Trial::UnitTest {
        source: TYPESCRIPT_MODULE,
        test: ("twice.test.ts", "import assert from 'node:assert';\nimport { test } from 'node:test';\nimport { twice } from './twice';\ntest('twice', () => assert.equal(twice(4), 8));\n"),
    }),
    row(TypeScript, Cells, "Python 3.9 or newer, and esbuild (npm install -g esbuild) or Node 22.13", Trial::Cell("typescript", "const n: number = 4;\nrequire('assert').equal(2 * n, 8);\n")),

    row(Java, Functions, JAVA_17, Trial::Function(JAVA)),
    row(Java, Signatures, JAVA_17, Trial::Signature(JAVA)),
    row(Java, Assertions, JAVA_17, Trial::Assertion(JAVA, "public class Main { public static void main(String[] arguments) { assert Solution.twice(4) == 8; } }")),
    row(Java, Framework("junit"), "Java 17 or newer, and JUnit 5 in /usr/share/java (Debian's junit5)", Trial::UnitTest {
        source: ("Solution.java", JAVA),
        test: ("TwiceTest.java", "import org.junit.jupiter.api.*;\nclass TwiceTest {\n@Test void doubles() { Assertions.assertEquals(8, Solution.twice(4)); }\n}\n"),
    }),

    row(C, Signatures, GCC, Trial::Signature(C_LIKE)),
    row(C, Assertions, GCC, Trial::Assertion(C_LIKE, "#include <assert.h>\nint main(void) { assert(twice(4) == 8); }")),
    row(C, Libraries, "uthash (Debian's uthash-dev)", Trial::Optional {
        source: "struct entry { UT_hash_handle hh; };\nint twice(int n);\nint twice(int n) { return 2 * n; }\n",
        usage: Usage::Names { names: "UT_hash_handle", imports: r#"include\s*[<"]uthash"# },
        signs: &["UT_hash_handle"],
    }),

    row(Cpp, Functions, GCC, Trial::Function(C_LIKE)),
    row(Cpp, Signatures, GCC, Trial::Signature("class Solution { public: int twice(int n) { return 2 * n; } };\n")),
    row(Cpp, Assertions, GCC, Trial::Assertion(C_LIKE, "#include <cassert>\nint main() { assert(twice(4) == 8); }")),
    row(Cpp, Framework("doctest"), "doctest (Debian's doctest-dev), or doctest.h among the test files", Trial::UnitTest {
        source: ("twice.cpp", C_LIKE),
        test: ("twice_test.cpp", "#define DOCTEST_CONFIG_IMPLEMENT_WITH_MAIN\n#include <doctest/doctest.h>\nint twice(int);\nTEST_CASE(\"twice\") { CHECK(twice(4) == 8); }\n"),
    }),
    row(Cpp, Framework("googletest"), "GoogleTest (Debian's libgmock-dev)", Trial::UnitTest {
        source: ("twice.cpp", C_LIKE),
        test: ("twice_test.cpp", "#include <gtest/gtest.h>\nint twice(int);\nTEST(Twice, Doubles) { EXPECT_EQ(twice(4), 8); }\n"),
    }),
    row(Cpp, Framework("catch2"), "Catch2 3 (Debian's libcatch2-dev), or catch.hpp among the test files", Trial::UnitTest {
        source: ("twice.cpp", C_LIKE),
        test: ("twice_test.cpp", "#include <catch2/catch_test_macros.hpp>\nint twice(int);\nTEST_CASE(\"twice\") { CHECK(twice(4) == 8); }\n"),
    }),

    row(Go, Functions, NEWER, Trial::Function(GO)),
    row(Go, Signatures, NEWER, Trial::Signature(GO)),
    row(Go, Assertions, NEWER, Trial::Assertion(GO, "func main() { if twice(4) != 8 { panic(\"wrong\") } }")),
    row(Go, Libraries, "the library gods, as the standard image has it", Trial::Optional {
        source: "func twice(n int) int { stack := arraystack.New(); stack.Push(n); return (1 + stack.Size()) * n }\n",
        usage: Usage::Names { names: GODS, imports: r#""github\.com/emirpasic/gods"# },
        signs: &["github.com/emirpasic/gods"],
    }),
    row(Go, Framework("go"), NEWER, Trial::UnitTest {
        source: ("twice.go", GO),
        test: ("twice_test.go", "package main\n\nimport \"testing\"\n\nfunc TestTwice(t *testing.T) { if twice(4) != 8 { t.Fail() } }\n"),
    }),

    row(Rust, Functions, NEWER, Trial::Function(RUST)),
    row(Rust, Signatures, NEWER, Trial::Signature("impl Solution { pub fn twice(n: i32) -> i32 { 2 * n } }\n")),
    row(Rust, Assertions, NEWER, Trial::Assertion(RUST, "fn main() { assert_eq!(twice(4), 8); }")),
    row(Rust, Framework("cargo"), "Cargo beside the compiler", Trial::UnitTest {
        source: ("src/lib.rs", RUST),
        test: ("tests/twice.rs", "#[test]\nfn doubles() { assert_eq!(solution::twice(4), 8) }\n"),
    }),

    row(Ruby, Functions, NEWER, Trial::Function(RUBY)),
    row(Ruby, Signatures, NEWER, Trial::Signature(RUBY)),
    row(Ruby, Assertions, NEWER, Trial::Assertion(RUBY, "raise 'wrong' unless twice(4) == 8")),
    row(Ruby, Framework("minitest"), "Minitest (gem install minitest)", Trial::UnitTest {
        source: ("twice.rb", RUBY),
        test: ("twice_test.rb", "require 'minitest/autorun'\nrequire_relative 'twice'\nclass TwiceTest < Minitest::Test\n  def test_doubles\n    assert_equal 8, twice(4)\n  end\nend\n"),
    }),

    row(Php, Signatures, NEWER, Trial::Signature(PHP)),
    row(Php, Assertions, NEWER, Trial::Assertion(PHP, "assert(twice(4) === 8);")),
    row(Perl, Assertions, NEWER, Trial::Assertion("sub twice { 2 * shift }\n", "twice(4) == 8 or die 'wrong';")),
    row(Bash, Assertions, NEWER, Trial::Assertion("twice() { echo $((2 * $1)); }\n", "[[ $(twice 4) == 8 ]] || exit 1")),
    row(Bash, Cells, PYTHON_39, Trial::Cell("bash", "n=4\n((2 * n == 8))\n")),
    row(CSharp, Signatures, NEWER, Trial::Signature("public class Solution { public int Twice(int n) { return 2 * n; } }\n")),
    row(Kotlin, Signatures, "Kotlin, as its extra image has it", Trial::Signature("class Solution { fun twice(n: Int): Int = 2 * n }\n")),

    Row { family: None, feature: Signatures, needs: "Python 3.9 or newer with its module sqlite3", trial: Trial::Query },
];
