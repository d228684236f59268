package callgrind

import (
	"maps"
	"strings"
	"testing"
)

const sample = `events: Ir sysCount sysTime
fn=(1) <alloc::vec::Vec<T> as my_store::Table>::insert'tokio::run
0 100
cfn=(2) mi_malloc_aligned'alloc::raw_vec::grow'my_store::insert
calls=4 0
0 60
+1 10

fn=(2)
0 40
cfn=(3) mi_malloc'mi_malloc_aligned'my_store::insert
calls=4 0
0 20

fn=(3)
0 20

fn=(6) tokio::park
cfn=(4) epoll_wait'mio::poll::Poll::poll'tokio::park
calls=3 0
0 7
cfn=(5) clock_gettime@@GLIBC_2.17'tokio::park
calls=8 0
0 3

fn=(4)
* 7 3 900

fn=(5)
-2 3 8
totals: 180 11 900
`

func TestEachCostCountsOnceForTheNearestCrateThatIsNoHelper(t *testing.T) {
	profile := Parse(sample)
	if want := (Profile{"my-store": {170, 4, 0}, "tokio": {10, 0, 3}}); !maps.Equal(profile, want) {
		t.Fatalf("got %v, want %v", profile, want)
	}
	if table := profile.Table("a call", 2); !strings.Contains(table, "| **total** | 90.0 | 2.00 | 1.50 |\n| my-store |") {
		t.Fatal(table)
	}
}

func TestSystemCallsFromBeforeTheResetDoNotCount(t *testing.T) {
	if total := Parse(strings.Replace(sample, "* 7 3 900", "* 7 50 900", 1)).Total(); total.SystemCalls != 3 {
		t.Fatalf("3 calls of epoll_wait made %v system calls", total.SystemCalls)
	}
}

func FuzzParse(f *testing.F) {
	for cut := 0; cut < len(sample); cut += 7 {
		f.Add(sample[:cut])
	}
	f.Fuzz(func(t *testing.T, text string) {
		for crate, cost := range Parse(text) {
			if crate == "" || !(min(cost.Instructions, cost.Allocations, cost.SystemCalls) >= 0) {
				t.Fatalf("%q costs %v", crate, cost)
			}
		}
	})
}
