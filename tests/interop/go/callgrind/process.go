// Package callgrind runs Rust programs under valgrind's callgrind, and divides what they do among their crates.
//
// The binary needs its symbols, as a build with `--profile profiling` has them.
package callgrind

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// callersKept is how many callers callgrind records with each function. It must reach from the allocator, through the standard
// library, to the crate that allocates.
const callersKept = 8

// Session has the profiles of some processes in one folder.
type Session struct {
	dir   string
	dumps int
	// Launcher is a program that takes the binary's arguments, and becomes the binary under callgrind.
	Launcher string
}

// NewSession writes the launcher into a folder. Its processes count nothing, and so run faster, until Instrument is called.
func NewSession(binary, dir string) (*Session, error) {
	if _, err := exec.LookPath("vgdb"); err != nil {
		return nil, fmt.Errorf("counting needs valgrind: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	s := &Session{dir: dir, Launcher: dir + "/launch"}
	script := fmt.Sprintf(`#!/bin/sh
exec valgrind -q --tool=callgrind --instr-atstart=no --collect-systime=yes --fair-sched=yes \
  --separate-callers=%d --separate-recs=1 --callgrind-out-file=%s %s "$@"
`, callersKept, quoted(filepath.Join(dir, "%p")), quoted(binary))
	return s, os.WriteFile(s.Launcher, []byte(script), 0o755)
}

func quoted(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// command sends a command to all processes at once, so that they pause together.
func command(pids []int, words ...string) (failure error) {
	results := make(chan error, len(pids))
	for _, pid := range pids {
		go func() {
			output, err := exec.Command("vgdb", append([]string{fmt.Sprint("--pid=", pid)}, words...)...).CombinedOutput()
			if err != nil {
				err = fmt.Errorf("vgdb %s: %w: %s", words[0], err, output)
			}
			results <- err
		}()
	}
	for range pids {
		if err := <-results; err != nil {
			failure = err
		}
	}
	return failure
}

// Instrument makes the processes count.
func (s *Session) Instrument(pids []int) error { return command(pids, "instrumentation", "on") }

// Begin sets the counts of the processes to zero.
func (s *Session) Begin(pids []int) error { return command(pids, "zero") }

// End returns the sum of the counts since Begin. Every call must name the same processes. Their profiles stay in the folder as
// NAME.0, NAME.1 and so on, for callgrind_annotate or KCachegrind.
func (s *Session) End(pids []int, name string) (Profile, error) {
	if err := command(pids, "dump"); err != nil {
		return nil, err
	}
	s.dumps++
	sum := Profile{}
	for i, pid := range pids {
		kept := filepath.Join(s.dir, fmt.Sprint(name, ".", i))
		if err := os.Rename(filepath.Join(s.dir, fmt.Sprint(pid, ".", s.dumps)), kept); err != nil {
			return nil, err
		}
		text, err := os.ReadFile(kept)
		if err != nil {
			return nil, err
		}
		sum.Add(Parse(string(text)), 1)
	}
	return sum, nil
}
