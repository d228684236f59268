package callgrind

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/figures"
)

// Cost is what some code did. Instructions are those outside the kernel.
type Cost struct{ Instructions, Allocations, SystemCalls float64 }

func (c Cost) plus(more Cost, factor float64) Cost {
	return Cost{c.Instructions + factor*more.Instructions, c.Allocations + factor*more.Allocations, c.SystemCalls + factor*more.SystemCalls}
}

// mattersIn is true if a count exceeds rowShare of its total.
func (c Cost) mattersIn(total Cost) bool {
	matters := func(part, whole float64) bool { return part > rowShare*whole }
	return matters(c.Instructions, total.Instructions) || matters(c.Allocations, total.Allocations) || matters(c.SystemCalls, total.SystemCalls)
}

// Profile has the cost of each crate. Inlined code counts for the function that contains it.
type Profile map[string]Cost

// others stands for code whose crate is unknown, and for the crates that are too small for a row.
const others = "others"

// rowShare is the share of any total from which a crate has its own row.
const rowShare = 0.01

// helpers are the crates whose work counts for their caller, as the work of C code does.
var helpers = []string{"core", "alloc", "std", "__rustc", "hashbrown", "bytes", "mimalloc", "mio", "serde", "serde_core", "parking_lot", "parking_lot_core"}

// firstSegment matches the start of each path in a demangled name, such as `a` and `c` in `<a::B as c::D>::e`.
var firstSegment = regexp.MustCompile(`(?:^|[^\w:])([a-z_][a-z0-9_]*)::`)

// crateOf returns the first crate that is no helper in a context, which has the form function'caller'caller's caller.
func crateOf(context string) string {
	for function := range strings.SplitSeq(context, "'") {
		for _, match := range firstSegment.FindAllStringSubmatch(function, -1) {
			if !slices.Contains(helpers, match[1]) {
				return strings.ReplaceAll(match[1], "_", "-")
			}
		}
	}
	return others
}

// isAllocation is true if the context is an entry of the allocator, and was not called by the allocator itself.
func isAllocation(context string) bool {
	function, callers, _ := strings.Cut(context, "'")
	return slices.Contains(counts.Allocators, function) && !strings.HasPrefix(strings.TrimPrefix(callers, "_"), "mi_")
}

// Parse reads a profile whose events begin with Ir and sysCount. It skips the lines that it does not need.
func Parse(text string) Profile {
	// A context is written as "(7) name" at first, and as "(7)" from then on.
	names := map[string]string{}
	resolve := func(reference string) string {
		id, name, isFirst := strings.Cut(reference, " ")
		if isFirst {
			names[id] = name
		}
		return id
	}
	costs := map[string]Cost{}
	calls := map[string]float64{}
	var current, called string
	followsCall := false
	for line := range strings.SplitSeq(text, "\n") {
		switch key, value, _ := strings.Cut(line, "="); {
		case key == "fn":
			current = resolve(value)
		case key == "cfn":
			called = resolve(value)
		case key == "calls":
			followsCall = true
			calls[called] += field(value, 0)
		case followsCall:
			// This is the cost of the called function, which has its own lines.
			followsCall = false
		case strings.IndexAny(line, "0123456789+-*") == 0:
			costs[current] = costs[current].plus(Cost{Instructions: field(line, 1), SystemCalls: field(line, 2)}, 1)
		}
	}
	profile := Profile{}
	for id, cost := range costs {
		if isAllocation(names[id]) {
			cost.Allocations = calls[id]
		}
		// Callgrind's `zero` resets instructions and calls, but keeps the system calls since the last dump. A function of libc makes
		// one system call each time it is called, so any beyond that number are from before the reset.
		cost.SystemCalls = min(cost.SystemCalls, calls[id])
		// Reading the clock is a system call only under valgrind.
		if strings.HasPrefix(names[id], "clock_gettime") {
			cost.SystemCalls = 0
		}
		crate := crateOf(names[id])
		profile[crate] = profile[crate].plus(cost, 1)
	}
	return profile
}

// field returns a number of a line. Callgrind leaves out the zeros at the end.
func field(line string, position int) float64 {
	fields := strings.Fields(line)
	if position >= len(fields) {
		return 0
	}
	number, _ := strconv.ParseUint(fields[position], 10, 64)
	return float64(number)
}

// Add adds a multiple of another profile.
func (p Profile) Add(other Profile, factor float64) {
	for crate, cost := range other {
		p[crate] = p[crate].plus(cost, factor)
	}
}

// Total returns the cost of all crates.
func (p Profile) Total() (total Cost) {
	for _, cost := range p {
		total = total.plus(cost, 1)
	}
	return total
}

// Row returns a row of Table, with the cost of one among so many operations.
func (c Cost) Row(name string, operations float64) string {
	each := Cost{}.plus(c, 1/operations)
	return fmt.Sprintf("| %s | %s | %.2f | %.2f |\n", name, figures.Number(each.Instructions), each.Allocations, each.SystemCalls)
}

// Table returns a markdown table with the cost of one among so many operations.
func (p Profile) Table(title string, operations float64) string {
	var remainder Cost
	total := p.Total()
	table := "| " + title + " | instructions | allocations | system calls |\n|---|--:|--:|--:|\n" + total.Row("**total**", operations)
	costlierFirst := func(a, b string) int { return cmp.Compare(p[b].Instructions, p[a].Instructions) }
	for _, crate := range slices.SortedFunc(maps.Keys(p), costlierFirst) {
		if crate != others && p[crate].mattersIn(total) {
			table += p[crate].Row(crate, operations)
		} else {
			remainder = remainder.plus(p[crate], 1)
		}
	}
	return table + remainder.Row(others, operations)
}
