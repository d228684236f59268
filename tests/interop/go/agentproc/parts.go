package agentproc

import (
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// running holds the servers that have not been stopped, as keys.
var running sync.Map

// StopAll stops every server that this program has started.
func StopAll() {
	for s := range running.Range {
		s.(*Server).Stop()
	}
}

// StopOnSignal stops all servers and exits when the program is interrupted or terminated.
func StopOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		<-signals
		StopAll()
		os.Exit(1)
	}()
}

// Try runs one part of a benchmark. If the part panics, Try prints why and returns false, so that the other parts still run.
func Try(name string, part func()) (succeeded bool) {
	defer func() {
		if cause := recover(); cause != nil {
			fmt.Fprintf(os.Stderr, "%s failed: %v\n", name, cause)
		}
	}()
	part()
	return true
}

// Together runs work(0) to work(count-1) at the same time. When all have returned, it repeats the first panic among them.
func Together(count int, work func(i int)) {
	panics := make(chan any, count)
	for i := range count {
		go func() {
			defer func() { panics <- recover() }()
			work(i)
		}()
	}
	var first any
	for range count {
		if cause := <-panics; first == nil {
			first = cause
		}
	}
	if first != nil {
		panic(first)
	}
}
