package main

import (
	"fmt"
	"math"
	"slices"
	"sync"
)

// table has the samples of both kinds, in rows that keep the order of their first mention.
type table struct {
	mu   sync.Mutex
	rows []row
}

type row struct {
	name    string
	samples map[kind][]float64
}

func (t *table) add(name string, of kind, samples ...float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := slices.IndexFunc(t.rows, func(r row) bool { return r.name == name })
	if at < 0 {
		at, t.rows = len(t.rows), append(t.rows, row{name, map[kind][]float64{}})
	}
	t.rows[at].samples[of] = append(t.rows[at].samples[of], samples...)
}

// String returns the medians in Markdown.
func (t *table) String() string {
	text := "| | proconsul-raft | hashicorp/raft with raft-boltdb | proconsul / Go |\n|---|--:|--:|--:|\n"
	for _, r := range t.rows {
		ours, theirs := median(r.samples[rustKind]), median(r.samples[goKind])
		text += fmt.Sprintf("| %s | %s | %s | %s |\n", r.name, number(ours), number(theirs), number(ours/theirs))
	}
	return text
}

func median(samples []float64) float64 {
	if len(samples) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(samples))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func number(value float64) string {
	switch {
	case math.IsNaN(value) || math.IsInf(value, 0):
		return "–"
	case value >= 100:
		return fmt.Sprintf("%.0f", value)
	default:
		return fmt.Sprintf("%.3g", value)
	}
}
