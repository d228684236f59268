package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// op is one line of the history: a request, its start and end (Unix microseconds, measured monotonically), and its outcome.
type op struct {
	Do     string `json:"do"`             // get, set or cas
	Mode   string `json:"mode,omitempty"` // of a get: consistent, default or stale
	Key    string `json:"key"`
	Val    string `json:"val,omitempty"` // written or read; absent keys read as ""
	Was    string `json:"was,omitempty"` // of a cas: what the writer had read
	Start  int64  `json:"start"`
	End    int64  `json:"end"`
	Out    string `json:"out"`
	Server string `json:"server"`
	Err    string `json:"err,omitempty"`
}

const (
	writerTimeout = 5 * time.Second
	pulseTimeout  = 20 * time.Second // longer than a pause, so that a frozen server's late responses are judged too
	inFlightMax   = 200              // per server; yamux blocks at 256 streams that are not accepted
	registers     = 3
	generation    = 8 * time.Second // registers are replaced this often, to keep each history short enough to check
)

type workload struct {
	fault   string
	began   time.Time
	servers atomic.Pointer[[]*server]
	stopped chan struct{}
	wg      sync.WaitGroup
	ids     atomic.Int64

	mu  sync.Mutex
	out *json.Encoder
	ops int
}

func (l *workload) now() int64 { return l.began.UnixMicro() + time.Since(l.began).Microseconds() }

func (l *workload) record(o op, err error) {
	o.End = l.now()
	if err != nil {
		o.Err = err.Error()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops++
	l.out.Encode(o)
}

func (l *workload) unique() string { return strconv.FormatInt(l.ids.Add(1), 36) }

// runWorkload writes and reads until it is stopped. Standard input: `servers ADDR...` whenever the list changes, then `stop`.
func runWorkload(history, fault string, writers int, every time.Duration, seed int64) (int, error) {
	f, err := os.Create(history)
	if err != nil {
		return 0, err
	}
	buffer := bufio.NewWriterSize(f, 1<<16)
	l := &workload{fault: fault, began: time.Now(), stopped: make(chan struct{}), out: json.NewEncoder(buffer)}
	l.servers.Store(&[]*server{})
	started := false
	for in := bufio.NewScanner(os.Stdin); in.Scan() && in.Text() != "stop"; {
		l.serve(strings.Fields(in.Text())[1:], every, seed)
		for w := 0; w < writers && !started; w++ {
			l.wg.Add(1)
			go l.write(w, every, seed)
		}
		started = true
	}
	close(l.stopped)
	l.wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := buffer.Flush(); err != nil {
		return 0, err
	}
	return l.ops, f.Close()
}

func (l *workload) serve(addrs []string, every time.Duration, seed int64) {
	old := *l.servers.Load()
	var now []*server
	for _, a := range addrs {
		var s *server
		for _, o := range old {
			if o.addr == a {
				s = o
			}
		}
		if s == nil {
			s = &server{addr: a}
			l.wg.Add(1)
			go l.pulse(s, rand.New(rand.NewSource(seed+int64(len(now))+1000)))
		}
		now = append(now, s)
	}
	l.servers.Store(&now)
	for _, o := range old {
		o.gone.Store(!strings.Contains(" "+strings.Join(addrs, " ")+" ", " "+o.addr+" "))
	}
}

// pulse sends requests to one server at a steady rate, whether or not it responds. The acknowledgements show gaps in
// availability, and a server that resumes after a pause has to handle the requests that arrived during the pause.
func (l *workload) pulse(s *server, rng *rand.Rand) {
	defer l.wg.Done()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for n := 0; !s.gone.Load(); n++ {
		select {
		case <-l.stopped:
			return
		case <-tick.C:
		}
		if s.inFlight.Load() > inFlightMax {
			continue
		}
		l.wg.Add(1)
		go func() { defer l.wg.Done(); l.set(s, "pulse/"+l.unique(), l.unique(), pulseTimeout) }()
		mode := []string{"consistent", "default", "consistent", "stale"}[n%4]
		key := fmt.Sprintf("count/%d", rng.Intn(8))
		l.wg.Add(1)
		go func() { defer l.wg.Done(); l.get(s, key, mode, pulseTimeout) }()
	}
}

func (l *workload) acked(out string) string {
	if l.fault == "forget" {
		return done
	}
	return out
}

func (l *workload) set(s *server, key, val string, timeout time.Duration) {
	o := op{Do: "set", Key: key, Val: val, Server: s.addr, Start: l.now()}
	_, err := s.write("set", key, val, 0, timeout)
	o.Out = l.acked(outcome(err))
	l.record(o, err)
	if l.fault == "resend" && err == nil && strings.HasPrefix(key, "reg/") {
		time.AfterFunc(300*time.Millisecond, func() { s.write("set", key, val, 0, timeout) })
	}
}

func (l *workload) get(s *server, key, mode string, timeout time.Duration) (string, uint64, error) {
	o := op{Do: "get", Mode: mode, Key: key, Server: s.addr, Start: l.now()}
	if l.fault == "stale" {
		mode = "stale"
	}
	val, index, err := s.get(key, mode, timeout)
	o.Val, o.Out = val, outcome(err)
	l.record(o, err)
	return val, index, err
}

func (l *workload) cas(s *server, key, was, val string, index uint64) error {
	o := op{Do: "cas", Key: key, Val: val, Was: was, Server: s.addr, Start: l.now()}
	ok, err := s.write("cas", key, val, index, writerTimeout)
	o.Out = outcome(err)
	if err == nil && !ok {
		o.Out = no
	}
	o.Out = l.acked(o.Out)
	l.record(o, err)
	return err
}

// casAndLog increments a counter and writes a log key in one transaction, and returns the counter's new index.
func (l *workload) casAndLog(s *server, key, was, val string, index uint64) (uint64, error) {
	line := "log/" + key + "/" + val
	o := op{Do: "cas", Key: key, Val: val, Was: was, Server: s.addr, Start: l.now()}
	var r txnReply
	err := s.call("Txn.Apply", &txnWrite{dc, []txnOp{
		{&txnKV{"cas", dirEnt{Key: key, Value: []byte(val), ModifyIndex: index}}},
		{&txnKV{"set", dirEnt{Key: line, Value: []byte(val)}}},
	}}, &r, writerTimeout)
	o.Out = outcome(err)
	if err == nil && len(r.Errors) > 0 {
		o.Out = no
	}
	o.Out = l.acked(o.Out)
	l.record(o, err)
	o.Do, o.Key, o.Was = "set", line, ""
	l.record(o, err)
	if err == nil && len(r.Results) > 0 && r.Results[0].KV != nil {
		return r.Results[0].KV.ModifyIndex, nil
	}
	return 0, err
}

// write is one writer: it increments its own counter, and competes with the other writers for a few registers.
func (l *workload) write(id int, every time.Duration, seed int64) {
	defer l.wg.Done()
	rng := rand.New(rand.NewSource(seed + int64(id)))
	own := fmt.Sprintf("count/%d", id)
	var val string
	var index uint64
	known := false
	for at := id; ; {
		select {
		case <-l.stopped:
			return
		case <-time.After(time.Duration(rng.Int63n(int64(2 * every)))):
		}
		servers := *l.servers.Load()
		s := servers[at%len(servers)]
		var err error
		if rng.Intn(2) == 0 {
			err = l.register(s, rng)
		} else {
			if !known {
				val, index, err = l.get(s, own, "consistent", writerTimeout)
			}
			if err == nil {
				next := fmt.Sprintf("%d:%s", count(val)+1, l.unique())
				known = false
				if rng.Intn(2) == 0 {
					err = l.cas(s, own, val, next, index)
				} else if i, e := l.casAndLog(s, own, val, next, index); i > 0 {
					val, index, known = next, i, true
				} else {
					err = e
				}
			}
		}
		if err != nil {
			at++
		}
	}
}

func (l *workload) register(s *server, rng *rand.Rand) error {
	key := fmt.Sprintf("reg/%d/%d", time.Since(l.began)/generation, rng.Intn(registers))
	if rng.Intn(3) == 0 {
		l.set(s, key, l.unique(), writerTimeout)
		return nil
	}
	was, index, err := l.get(s, key, "consistent", writerTimeout)
	if err == nil && rng.Intn(2) == 0 {
		err = l.cas(s, key, was, l.unique(), index)
	}
	return err
}

// count is the number in a counter's value `N:ID`; an absent key counts 0.
func count(val string) int {
	n, _, _ := strings.Cut(val, ":")
	i, _ := strconv.Atoi(n)
	return i
}

func workloadCommand() error {
	history := flag.String("history", "history.jsonl", "file to write")
	fault := flag.String("fault", "", "a deliberate fault: forget, stale or resend")
	writers := flag.Int("writers", 8, "concurrent writers")
	every := flag.Duration("every", 60*time.Millisecond, "mean pause between a writer's steps")
	seed := flag.Int64("seed", 1, "of the writers' choices")
	flag.Parse()
	n, err := runWorkload(*history, *fault, *writers, *every, *seed)
	fmt.Printf("{\"ops\": %d}\n", n)
	return err
}
