// Package counts counts the system calls, context switches and allocations of other processes.
//
// It uses Linux's performance events, which need root and a mounted tracefs. A count that cannot be taken is 0.
//
// Allocations are counted only with COUNT_ALLOCATIONS=1 in the environment, because each then traps into the kernel, and all times of
// that run are useless. The binary must have its symbols, as a build with `--profile profiling` has.
package counts

// Allocators are the functions that proconsul's allocations go through.
var Allocators = []string{
	"mi_wmalloc_small", "mi_malloc", "mi_malloc_aligned",
	"mi_wzalloc_small", "mi_zalloc", "mi_zalloc_aligned",
	"mi_realloc", "mi_realloc_aligned",
}

// Counts are sums over all threads.
type Counts struct {
	SystemCalls, Switches, Allocations float64
}

// A Kind is one of the counts.
type Kind struct {
	Name string
	Of   func(Counts) float64
}

// Kinds lists the counts for the rows of a table.
var Kinds = []Kind{
	{"system calls", func(c Counts) float64 { return c.SystemCalls }},
	{"context switches", func(c Counts) float64 { return c.Switches }},
	{"allocations", func(c Counts) float64 { return c.Allocations }},
}

// Per returns the counts of one among so many operations.
func (c Counts) Per(operations float64) Counts {
	return Counts{c.SystemCalls / operations, c.Switches / operations, c.Allocations / operations}
}
