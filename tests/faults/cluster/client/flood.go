package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// fill writes many keys, one call each, as an application would, and prints how long it took.
func fill() error {
	addr := flag.String("addr", "", "server port")
	keys := flag.Int("keys", 300000, "number of keys")
	size := flag.Int("size", 100, "bytes of a value")
	inflight := flag.Int("inflight", 128, "concurrent writes")
	flag.Parse()
	s := &server{addr: *addr}
	val := strings.Repeat("x", *size)
	var next atomic.Int64
	errs := make(chan error, *inflight)
	began := time.Now()
	for i := 0; i < *inflight; i++ {
		go func() {
			for {
				n := next.Add(1) - 1
				if n >= int64(*keys) {
					errs <- nil
					return
				}
				if _, err := s.write("set", fmt.Sprintf("fill/%07d", n), val, 0, time.Minute); err != nil {
					errs <- err
					return
				}
			}
		}()
	}
	for i := 0; i < *inflight; i++ {
		if err := <-errs; err != nil {
			return err
		}
	}
	fmt.Printf("{\"seconds\": %.1f}\n", time.Since(began).Seconds())
	return nil
}

type kvKeys struct {
	Datacenter string
	Prefix     string
	Seperator  string // as Consul spells it
}

// flood reads from thousands of callers at once. Half of them get one key. The others list the folders below a prefix,
// for which a server scans every key and returns a few bytes, so that the client costs less than the servers' work.
func flood() error {
	addrs := flag.String("servers", "", "server ports, with commas")
	seconds := flag.Int("seconds", 60, "duration")
	callers := flag.Int("callers", 4000, "concurrent callers")
	conns := flag.Int("conns", 16, "connections for each server")
	timeout := flag.Duration("timeout", 10*time.Second, "of one call")
	flag.Parse()
	var pool []*server
	for i := 0; i < *conns; i++ {
		for _, a := range strings.Split(*addrs, ",") {
			pool = append(pool, &server{addr: a})
		}
	}
	stop := time.Now().Add(time.Duration(*seconds) * time.Second)
	var responses, errs, late atomic.Int64
	var wg sync.WaitGroup
	for i := 0; i < *callers; i++ {
		wg.Add(1)
		go func() {
			defer wg.Done()
			time.Sleep(time.Duration(i) * time.Second / time.Duration(*callers))
			for time.Now().Before(stop) {
				s := pool[i%len(pool)]
				var err error
				if i/len(pool)%2 == 0 {
					_, _, err = s.get("fill/0000000", "default", *timeout)
				} else {
					var r struct{ Keys []string }
					err = s.call("KVS.ListKeys", &kvKeys{dc, "f", "/"}, &r, *timeout)
				}
				switch {
				case err == nil:
					responses.Add(1)
				case strings.Contains(err.Error(), "timeout"):
					late.Add(1)
				default:
					errs.Add(1)
					time.Sleep(100 * time.Millisecond)
				}
			}
		}()
	}
	wg.Wait()
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"callers": *callers, "responses_per_s": responses.Load() / int64(*seconds), "timeouts": late.Load(), "errors": errs.Load()})
}
