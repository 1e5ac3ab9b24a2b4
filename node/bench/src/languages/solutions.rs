//! The same small program in every language.

use crate::solution::{Solution, solution};

/// Every solution prints the three most frequent words of its input.
pub(super) fn input() -> String {
    "b a c a b a d\n".repeat(20)
}

pub(super) const EXPECTED: &str = "a 60\nb 40\nc 20\n";

macro_rules! solutions {
    ($($name:literal $file:literal $comment:literal $compile:literal $run:literal;)*) => {
        &[$(solution!("solutions" $name $file $comment $compile $run)),*]
    };
}

pub(super) const SOLUTIONS: &[Solution] = solutions! {
    "python" "main.py" "#" "" "python3 main.py";
    "javascript" "main.js" "//" "" "node main.js";
    "typescript" "main.ts" "//" "tsc --target es2022 --module commonjs --skipLibCheck main.ts" "node main.js";
    "java" "Main.java" "//" "javac Main.java" "java Main";
    "ruby" "main.rb" "#" "" "ruby main.rb";
    "perl" "main.pl" "#" "" "perl main.pl";
    "php" "main.php" "//" "" "php main.php";
    "c" "main.c" "//" "gcc -O2 -o main main.c -lm" "./main";
    "cpp" "main.cpp" "//" "g++ -O2 -std=c++20 -o main main.cpp" "./main";
    "cpp-headers" "headers.cpp" "//" "g++ -O2 -std=gnu++20 -o main headers.cpp" "./main";
    "go" "main.go" "//" "go build -o main main.go" "./main";
    "rust" "main.rs" "//" "rustc --edition 2021 -O -o main main.rs" "./main";
    "bash" "main.sh" "#" "" "bash main.sh";
};
