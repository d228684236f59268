package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// verdict is the result of checking a history against the final store. Every item of its lists is a fault of the servers.
type verdict struct {
	Acked   int `json:"acked_writes"`
	Maybe   int `json:"writes_of_unknown_outcome"`
	Refused int `json:"refused_writes"`
	Reads   int `json:"consistent_reads"`

	Lost      []string `json:"lost"`             // acknowledged, but missing from the store
	Revived   []string `json:"revived"`          // refused, but in the store
	Backwards []string `json:"backwards"`        // a consistent read missed what had been acknowledged or read before
	Invented  []string `json:"invented"`         // a read returned what nobody had begun to write
	Misjudged []string `json:"misjudged"`        // a CAS failed although no other write can have come between
	Unordered []string `json:"not_linearizable"` // no order of the calls explains the responses
	Undecided int      `json:"undecided_keys"`   // the search for an order took too long

	StaleDefault int     `json:"stale_default_reads"` // Consul's consistency modes allow these, so they are only reported
	StaleFor     float64 `json:"stale_default_reads_most_s"`
	StaleBack    int     `json:"stale_reads_that_went_back"` // on one server
}

func (v *verdict) faults() int {
	return len(v.Lost) + len(v.Revived) + len(v.Backwards) + len(v.Invented) + len(v.Misjudged) + len(v.Unordered)
}

func judge(history []op, final map[string]string) *verdict {
	v := &verdict{Lost: []string{}, Revived: []string{}, Backwards: []string{}, Invented: []string{}, Misjudged: []string{}, Unordered: []string{}}
	counters, regs := map[string][]op{}, map[string][]op{}
	for _, o := range history {
		if o.Do == "get" {
			if o.Out != done {
				continue
			}
			if o.Mode == "consistent" {
				v.Reads++
			}
		} else {
			switch o.Out {
			case done:
				v.Acked++
			case maybe:
				v.Maybe++
			default:
				v.Refused++
			}
		}
		switch kind, _, _ := strings.Cut(o.Key, "/"); kind {
		case "count":
			counters[o.Key] = append(counters[o.Key], o)
		case "reg":
			regs[o.Key] = append(regs[o.Key], o)
		default:
			v.once(o, final)
		}
	}
	for key, ops := range counters {
		v.counter(key, ops, final)
	}
	v.registers(regs, final)
	return v
}

// once judges a key that is written once.
func (v *verdict) once(o op, final map[string]string) {
	got, there := final[o.Key]
	if o.Out == done && got != o.Val {
		v.Lost = append(v.Lost, describe(o, got))
	}
	if (o.Out == no || o.Out == refused) && there {
		v.Revived = append(v.Revived, describe(o, got))
	}
}

func describe(o op, got string) string {
	return fmt.Sprintf("%s %s = %q by %s at %s: %q", o.Do, o.Key, o.Val, o.Server, time.UnixMicro(o.Start).UTC().Format("15:04:05.000"), got)
}

// counter judges a key that a single writer increments. For such a key linearizability is: a read returns at least what was
// acknowledged or read before it began, and at most what had been begun before it ended.
func (v *verdict) counter(key string, ops []op, final map[string]string) {
	end := int64(math.MaxInt64)
	ops = append(ops, op{Do: "get", Mode: "final", Key: key, Val: final[key], Out: done, Start: end, End: end})
	var seen, reads []op // seen: what is known to be there from End on
	begun := map[string]int64{"": 0}
	rejected, unknown := 0, 0
	for _, o := range ops {
		if o.Do == "get" {
			reads = append(reads, o)
			if o.Mode == "consistent" {
				seen = append(seen, o)
			}
			continue
		}
		begun[o.Val] = o.Start
		switch o.Out {
		case done:
			seen = append(seen, o)
		case maybe:
			unknown++
		case no:
			rejected++
		}
	}
	if rejected > unknown {
		v.Misjudged = append(v.Misjudged, fmt.Sprintf("%s: %d CAS writes failed, but only %d writes can have come between", key, rejected, unknown))
	}
	sort.Slice(seen, func(a, b int) bool { return seen[a].End < seen[b].End })
	sort.Slice(reads, func(a, b int) bool { return reads[a].Start < reads[b].Start })
	var newest op
	i := 0
	local := map[string][]op{}
	for _, r := range reads {
		for ; i < len(seen) && seen[i].End < r.Start; i++ {
			if count(seen[i].Val) > count(newest.Val) {
				newest = seen[i]
			}
		}
		if at, ok := begun[r.Val]; !ok || at > r.End {
			v.Invented = append(v.Invented, describe(r, "nobody had written that"))
		}
		behind := count(r.Val) < count(newest.Val)
		switch {
		case r.Mode == "stale":
			for _, earlier := range local[r.Server] {
				if earlier.End < r.Start && count(earlier.Val) > count(r.Val) {
					v.StaleBack++
					break
				}
			}
			local[r.Server] = append(local[r.Server], r)
		case behind && r.Mode == "default":
			v.StaleDefault++
			v.StaleFor = max(v.StaleFor, float64(r.Start-newest.End)/1e6)
		case behind && r.Mode == "final":
			v.Lost = append(v.Lost, describe(newest, r.Val))
		case behind:
			v.Backwards = append(v.Backwards, describe(r, "known before: "+newest.Val))
		}
	}
}

// registers judges keys that all writers set and swap: every value is written once, so a swap by index is a swap by value.
func (v *verdict) registers(keys map[string][]op, final map[string]string) {
	model := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, in, out any) (bool, any) {
			was, o := state.(string), in.(op)
			switch {
			case o.Do == "get":
				return o.Val == was, was
			case o.Do == "set":
				return true, o.Val
			case o.Out == maybe && was == o.Was:
				return true, o.Val
			case o.Out == maybe:
				return true, was
			case o.Out == done:
				return was == o.Was, o.Val
			}
			return was != o.Was, was
		},
	}
	for key, ops := range keys {
		last := int64(0)
		for _, o := range ops {
			last = max(last, o.End)
		}
		history := []porcupine.Operation{{Input: op{Do: "get", Val: final[key]}, Call: last + 2, Return: last + 3}}
		for i, o := range ops {
			if o.Out == refused || o.Do == "get" && o.Mode != "consistent" {
				continue
			}
			back := o.End
			if o.Out == maybe {
				back = last + 4 // after the final read: it may never have happened
			}
			history = append(history, porcupine.Operation{ClientId: i, Input: o, Call: o.Start, Return: back})
		}
		switch porcupine.CheckOperationsTimeout(model, history, 20*time.Second) {
		case porcupine.Illegal:
			v.Unordered = append(v.Unordered, key)
		case porcupine.Unknown:
			v.Undecided++
		}
	}
	sort.Strings(v.Unordered)
}

// judgeCommand prints the verdict on a history (first argument) and a listing of the final store (second).
func judgeCommand() error {
	flag.Parse()
	final := map[string]string{}
	err := lines(flag.Arg(1), func(line string) error {
		var key, val string
		_, err := fmt.Sscanf(line, "%q %q", &key, &val)
		final[key] = val
		return err
	})
	if err != nil {
		return err
	}
	var history []op
	err = lines(flag.Arg(0), func(line string) error {
		var o op
		err := json.Unmarshal([]byte(line), &o)
		history = append(history, o)
		return err
	})
	if err != nil {
		return err
	}
	v := judge(history, final)
	n := v.faults()
	for _, list := range []*[]string{&v.Lost, &v.Revived, &v.Backwards, &v.Invented, &v.Misjudged, &v.Unordered} {
		if len(*list) > 5 {
			*list = append((*list)[:5], fmt.Sprintf("and %d more", len(*list)-5))
		}
	}
	return json.NewEncoder(os.Stdout).Encode(struct {
		*verdict
		Anomalies int `json:"anomalies"`
	}{v, n})
}

func lines(file string, each func(string) error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	in := bufio.NewScanner(f)
	in.Buffer(nil, 1<<26)
	for in.Scan() {
		if err := each(in.Text()); err != nil {
			return err
		}
	}
	return in.Err()
}
