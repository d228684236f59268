//go:build linux && amd64

// Command hotcode finds the functions that servers and client agents run, and prints the order that puts them side by side.
// `cargo xtask dist --pgo` runs it.
//
//	hotcode -proconsul PATH -programs DIRECTORY [-untraced]
//
// The binary must have its symbols, and the order is a list of those symbols. The directory has the benchmarks that serve as training.
// They get this program in place of proconsul, and it then runs proconsul with a breakpoint on every function. With -untraced they get
// proconsul itself, for a build that records its own profile.
package main

import (
	"debug/elf"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"

	"proconsul.test/interop/agentproc"
)

// Variables by which this program knows that a benchmark has started it.
const (
	binaryVariable  = "HOT_CODE_BINARY"
	recordsVariable = "HOT_CODE_RECORDS"
)

// training has the benchmarks, each with its arguments. self stands for the program that they measure.
var training = [][]string{
	{"realagents", "-agents", "10", "-quick"},
	{"datacenter", "-agents", "100", "-quick"},
	{"agentbench", "-only", "client", "-quick", "-consul", self},
	{"agentbench", "-only", "server", "-quick", "-consul", self},
	{"load", "compare", "-only", "calls,catalog,forwarded,write-lone,write-agents", "-quick"},
	{"proxybench", "-quick"},
}

const self = "SELF"

func main() {
	if binary := os.Getenv(binaryVariable); binary != "" {
		os.Exit(trace(binary, os.Args[1:], os.Getenv(recordsVariable)))
	}
	binary := flag.String("proconsul", "", "proconsul binary, with symbols")
	programs := flag.String("programs", "", "directory with the benchmark programs")
	untraced := flag.Bool("untraced", false, "only run the benchmarks")
	flag.Parse()
	if *binary == "" || *programs == "" {
		flag.Usage()
		os.Exit(2)
	}
	if *untraced {
		train(*programs, *binary)
		return
	}
	records := agentproc.Must(os.MkdirTemp("", "hotcode"))
	defer os.RemoveAll(records)
	train(*programs, agentproc.Must(os.Executable()), binaryVariable+"="+*binary, recordsVariable+"="+records)
	fmt.Print(symbolList(agentproc.Must(agentproc.Must(elf.Open(*binary)).Symbols()), readRecords(records)))
}

// train runs the benchmarks in a directory on a program, with more variables in their environment.
func train(programs, measured string, variables ...string) {
	for _, words := range training {
		command := exec.Command(filepath.Join(programs, words[0]))
		for _, word := range words[1:] {
			command.Args = append(command.Args, map[bool]string{true: measured, false: word}[word == self])
		}
		command.Args = append(command.Args, "-proconsul", measured)
		command.Env = append(os.Environ(), variables...)
		command.Stderr = os.Stderr
		if err := command.Run(); err != nil {
			log.Panicf("%v: %v", words, err)
		}
	}
}
