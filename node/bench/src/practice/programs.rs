//! One function in seven languages. It returns its argument plus the number of calls so far, so its
//! results show whether the cases have shared their state.

use crate::solution::Solution;

pub(super) struct Program {
    /// The function alone, as a learner submits it.
    pub(super) function: Solution,
    /// The function with a `main` that reads stdin, for the reference.
    pub(super) whole: Solution,
}

macro_rules! programs {
    ($($name:literal $file:literal $comment:literal $compile:literal $run:literal
       $head:literal $function:literal $main:literal;)*) => {
        &[$({
            let function = Solution {
                name: $name,
                file: $file,
                source: concat!($function, "\n"),
                comment: $comment,
                compile: $compile,
                run: $run,
            };
            let source = concat!($head, "\n", $function, "\n", $main, "\n");
            Program { whole: Solution { source, ..function }, function }
        }),*]
    };
}

pub(super) const PROGRAMS: &[Program] = programs! {
    "python" "main.py" "#" "" "python3 main.py"
        ""
        "seen = []\nclass Solution:\n  def bump(self, n):\n    seen.append(n)\n    return n + len(seen)"
        "print(Solution().bump(int(input())))";
    "javascript" "main.js" "//" "" "node main.js"
        "const fs = require('fs');"
        "let seen = 0;\nfunction bump(n) { return n + ++seen; }"
        "console.log(bump(Number(fs.readFileSync(0, 'utf8'))));";
    "typescript" "main.ts" "//" "tsc --target es2022 --module commonjs --skipLibCheck main.ts" "node main.js"
        "import * as fs from 'fs';"
        "let seen = 0;\nfunction bump(n: number): number { return n + ++seen; }"
        "console.log(bump(Number(fs.readFileSync(0, 'utf8'))));";
    "java" "Main.java" "//" "javac Main.java" "java Main"
        ""
        "class Solution { static int seen; public int bump(int n) { return n + ++seen; } }"
        "class Main { public static void main(String[] args) throws Exception {
            int n = Integer.parseInt(new String(System.in.readAllBytes()).trim());
            System.out.println(new Solution().bump(n)); } }";
    "ruby" "main.rb" "#" "" "ruby main.rb"
        ""
        "$seen = 0\ndef bump(n) = n + ($seen += 1)"
        "puts bump(gets.to_i)";
    "go" "main.go" "//" "go build -o main main.go" "./main"
        "package main\nimport \"fmt\""
        "var seen int\nfunc bump(n int) int { seen++; return n + seen }"
        "func main() { var n int; fmt.Scan(&n); fmt.Println(bump(n)) }";
    "cpp" "main.cpp" "//" "g++ -O2 -std=c++20 -o main main.cpp" "./main"
        "#include <iostream>"
        "int seen;\nstruct Solution { int bump(int n) { return n + ++seen; } };"
        "int main() { int n; std::cin >> n; std::cout << Solution().bump(n) << std::endl; }";
};
