//go:build linux && amd64

// Command hotcode finds the functions that servers and client agents run, and prints the linker script that puts them side by side.
// `cargo xtask hot-code` runs it.
//
//	hotcode -proconsul PATH -map PATH -programs DIRECTORY
//
// The binary must have its symbols, and the map is the one that LLD wrote for it. The directory has the benchmarks that serve as
// training. They get this program in place of proconsul, and it then runs proconsul with a breakpoint on every function.
package main

import (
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

// training has the benchmarks, each with its arguments. self stands for this program.
var training = [][]string{
	{"realagents", "-agents", "10", "-quick"},
	{"datacenter", "-agents", "100", "-quick", "-phases", "rest,broadcast,deploy,zone,return"},
	{"agentbench", "-only", "client", "-quick", "-consul", self},
	{"agentbench", "-only", "server", "-quick", "-consul", self},
	{"load", "compare", "-only", "read-agents,health,grpc,forwarded,write-agents", "-rounds", "1"},
	{"proxybench", "-quick"},
}

const self = "SELF"

func main() {
	if binary := os.Getenv(binaryVariable); binary != "" {
		os.Exit(trace(binary, os.Args[1:], os.Getenv(recordsVariable)))
	}
	binary, linkMap := flag.String("proconsul", "", "proconsul binary, with symbols"), flag.String("map", "", "LLD's map of that binary")
	programs := flag.String("programs", "", "directory with the benchmark programs")
	flag.Parse()
	if *binary == "" || *linkMap == "" || *programs == "" {
		flag.Usage()
		os.Exit(2)
	}
	records, own := agentproc.Must(os.MkdirTemp("", "hotcode")), agentproc.Must(os.Executable())
	defer os.RemoveAll(records)
	for _, words := range training {
		command := exec.Command(filepath.Join(*programs, words[0]))
		for _, word := range words[1:] {
			command.Args = append(command.Args, map[bool]string{true: own, false: word}[word == self])
		}
		command.Args = append(command.Args, "-proconsul", own)
		command.Env = append(os.Environ(), binaryVariable+"="+*binary, recordsVariable+"="+records)
		command.Stderr = os.Stderr
		if err := command.Run(); err != nil {
			log.Panicf("%v: %v", words, err)
		}
	}
	fmt.Print(script(readMap(agentproc.Must(os.Open(*linkMap))), readRecords(records)))
}
