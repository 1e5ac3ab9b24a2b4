// Runs the test functions of an assertion in Go.
package main

import "testing"

type quorunTest = testing.InternalTest

func quorunRunTests(tests []quorunTest) {
	runAll := func(t *testing.T) {
		// The cleanup runs when all tests have ended, also the parallel ones.
		t.Cleanup(quorunPassed)
		for _, test := range tests {
			t.Run(test.Name, test.F)
		}
	}
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchAll, []quorunTest{{Name: "assertion", F: runAll}}, nil, nil)
}
