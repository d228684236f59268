// Command raftdriver runs clusters of raftserver and of its Rust twin, the example kv_server of crates/raft.
//
//	raftdriver mixed -go PATH -rust PATH    checks clusters of both kinds under faults
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

// kind is the implementation that a server runs.
type kind string

const (
	goKind   kind = "go"
	rustKind kind = "rust"
)

var kinds = []kind{rustKind, goKind}

func (k kind) other() kind {
	if k == goKind {
		return rustKind
	}
	return goKind
}

var (
	binaries = map[kind]*string{
		goKind:   flag.String("go", "", "path of raftserver"),
		rustKind: flag.String("rust", "", "path of kv_server"),
	}
	parent = flag.String("dir", "", "folder in which the servers' data is made (default: the temporary folder)")
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 || os.Args[1] != "mixed" {
		log.Fatal("usage: raftdriver mixed -go PATH -rust PATH [-help]")
	}
	if err := mixed(); err != nil {
		log.Fatal(err)
	}
}

// parseFlags reads the command's flags, and returns the parts that -only selects.
func parseFlags(parts ...string) []string {
	only := flag.String("only", strings.Join(parts, ","), "parts to run")
	_ = flag.CommandLine.Parse(os.Args[2:]) // exits on an error
	if *binaries[goKind] == "" || *binaries[rustKind] == "" {
		log.Fatal("-go and -rust are required")
	}
	selected := strings.Split(*only, ",")
	for _, name := range selected {
		if !slices.Contains(parts, name) {
			log.Fatalf("no part %q: there are %s", name, strings.Join(parts, ", "))
		}
	}
	return selected
}

// failure ends a scenario, as Fatal ends a test.
type failure struct{ error }

func failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(failure{err})
	}
	return value
}

// attempt returns the failure of a scenario.
func attempt(scenario func()) (err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case failure:
			err = cause.error
		default:
			panic(cause)
		}
	}()
	scenario()
	return nil
}
