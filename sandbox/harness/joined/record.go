// Writes the record of an assertion in Go.
package main

import "os"

var quorunKind = "?"

func quorunChecked() { quorunKind = "=" }

func quorunExitStatus(status int) int {
	if status == 0 {
		quorunPassed()
	}
	return status
}

func quorunPassed() {
	proof, _ := os.ReadFile("__quorun__/proofs")
	os.WriteFile("__quorun__/records", []byte(quorunKind+string(proof)+"\n"), 0o644)
}
