package counts

import (
	"sync/atomic"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/peer"
)

// Cost is what one operation costs.
type Cost struct {
	Counts
	CPUMicroseconds float64
}

// Measure runs a round, which returns its number of operations, and returns what each has cost the processes together.
func Measure(round func() (operations int), pids ...int) Cost {
	cpu := func() (sum time.Duration) {
		for _, pid := range pids {
			sum += peer.CPU(pid)
		}
		return sum
	}
	endCount := Begin(pids...)
	before := cpu()
	operations := float64(round())
	used := cpu() - before
	return Cost{endCount().Per(operations), float64(used.Microseconds()) / operations}
}

// Calls returns a round in which each client makes one call after another for a time.
func Calls(clients []func(), length time.Duration) (round func() (calls int)) {
	return func() int {
		var calls atomic.Int64
		end := time.Now().Add(length)
		agentproc.Together(len(clients), func(i int) {
			for ; time.Now().Before(end); calls.Add(1) {
				clients[i]()
			}
		})
		return int(calls.Load())
	}
}
