// Runs the cases of a Go program, with and without a signature.
package main

import (
	quorunFmt "fmt"
	quorunIO "io"
	quorunOS "os"
	quorunRuntime "runtime"
	quorunStrings "strings"
)

// quorunFailure is a record without a result. A panic with it ends only the case.
type quorunFailure string

// quorunEachCase writes the record that a function returns for each case.
func quorunEachCase(call func(input string) string) {
	input, _ := quorunIO.ReadAll(quorunOS.Stdin)
	records, _ := quorunOS.Create("__quorun__/records")
	recordOf := func(input string) (record string) {
		defer quorunRecover(&record, records)
		return call(input)
	}

	cases := quorunStrings.Split(string(input), "\x00")
	for _, arguments := range cases {
		if _, err := records.WriteString(recordOf(arguments) + "\n"); err != nil {
			panic(err)
		}
		if len(cases) > 1 {
			quorunOS.Stdout.WriteString("\x00\x1e")
			quorunOS.Stderr.WriteString("\x00\x1e")
		}
	}
}

// quorunRecover records a panic. If it is the program's, the process ends as usual, but shows no frames of the harness.
func quorunRecover(record *string, records *quorunOS.File) {
	cause := recover()
	if cause == nil {
		return
	}
	if failure, isFailure := cause.(quorunFailure); isFailure {
		*record = string(failure)
		return
	}

	message := quorunFmt.Sprint("panic: ", cause)
	records.WriteString("^" + quorunStrings.ReplaceAll(message, "\n", " ") + "\n")
	quorunOS.Stderr.WriteString(message + "\n\ngoroutine 1 [running]:\n")

	callers := make([]uintptr, 50)
	frames := quorunRuntime.CallersFrames(callers[:quorunRuntime.Callers(2, callers)])
	for frame, _ := frames.Next(); !quorunStrings.HasSuffix(frame.File, "the call of the function"); frame, _ = frames.Next() {
		if frame.PC == 0 {
			quorunOS.Stderr.WriteString("...additional frames elided...\n")
			break
		}
		if origin, _, _ := quorunStrings.Cut(frame.Function, "."); origin != "runtime" && origin != "reflect" {
			quorunFmt.Fprintf(quorunOS.Stderr, "%s(...)\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
		}
	}
	quorunOS.Exit(2)
}
