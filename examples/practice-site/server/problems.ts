/** The site's problems. A signature gives each of them starter code in every language. */
import type { ProblemOptions } from "quorun";

const STREAK_SOLUTION = `
class Solution:
    def longestStreak(self, steps, goal):
        assert goal >= 1, "invalid input: goal must be at least 1"
        best = days = 0
        for count in steps:
            days = days + 1 if count >= goal else 0
            best = max(best, days)
        return best
`;

const judging: ProblemOptions = {
  // Submit stops at the first failed case and shows it, even if it is hidden.
  feedback: "first_failure",
  // The interpreter starts once, and each case gets a fresh copy of the program.
  reuse_runtime: true,
  // A read past the end of an array becomes an error.
  compile_args: { cpp: ["-fsanitize=address", "-g1"] },
};

export const problems: Record<string, ProblemOptions> = {
  "longest-streak": {
    title: "Longest streak",
    labels: ["published", "easy", "arrays"],
    statement_format: "markdown",
    statement:
      "A walker counts their `steps` each day. Return the most days in a row on which they reached the `goal`.",
    signature: {
      name: "longestStreak",
      parameters: [
        { name: "steps", type: "int[]" },
        { name: "goal", type: "int" },
      ],
      returns: "int",
    },
    ...judging,
    tests: [
      { arguments: [[8, 9, 2, 7], 5], returns: 2 },
      { arguments: [[7500, 7500, 7500], 7500], returns: 3, hidden: true },
      { arguments: [[], 1], returns: 0, hidden: true },
    ],
    // The solution computes the expected values of the users' custom test cases.
    solution: { language: "python", source: STREAK_SOLUTION },
    keep_solution: true,
  },

  "drop-nodes": {
    title: "Drop nodes",
    labels: ["published", "easy", "linked lists"],
    statement_format: "markdown",
    statement:
      "Remove all nodes with the `unwanted` value from a linked list, and return its head.",
    signature: {
      name: "dropAll",
      parameters: [
        { name: "head", type: "ListNode" },
        { name: "unwanted", type: "int" },
      ],
      returns: "ListNode",
    },
    ...judging,
    tests: [
      { arguments: [[4, 5, 6], 5], returns: [4, 6] },
      { arguments: [[5, 5, 8], 5], returns: [8], hidden: true },
      { arguments: [[], 1], returns: [], hidden: true },
    ],
  },
};
