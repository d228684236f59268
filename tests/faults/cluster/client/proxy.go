package main

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/hashicorp/consul-net-rpc/go-msgpack/codec"
)

type command struct {
	Do, Addr, Method, File string
	Args                   any
	Timeout                float64
}

// proxy runs commands of the harness, one JSON object a line: any RPC by name, or a dump of a store into a file.
func proxy() error {
	servers := map[string]*server{}
	in := json.NewDecoder(os.Stdin)
	in.UseNumber()
	out := json.NewEncoder(os.Stdout)
	for {
		var q command
		if err := in.Decode(&q); err != nil {
			return nil
		}
		s := servers[q.Addr]
		if s == nil {
			s = &server{addr: q.Addr}
			servers[q.Addr] = s
		}
		var r any
		var err error
		timeout := time.Duration(q.Timeout * float64(time.Second))
		switch q.Do {
		case "call":
			err = s.call(q.Method, numbers(q.Args), &r, timeout)
		case "list":
			r, err = s.list(q.File, timeout)
		case "snapshot":
			r, err = snapshot(q.Addr, q.File, timeout)
		default:
			err = errors.New("unknown command")
		}
		response := map[string]any{"reply": plain(r)}
		if err != nil {
			response = map[string]any{"error": err.Error()}
		}
		if err := out.Encode(response); err != nil {
			return err
		}
	}
}

// numbers makes integers of JSON's numbers: a server refuses a float where it wants an integer.
func numbers(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k := range v {
			v[k] = numbers(v[k])
		}
	case []any:
		for i := range v {
			v[i] = numbers(v[i])
		}
	case json.Number:
		n, _ := v.Int64()
		return n
	}
	return v
}

// plain converts a decoded msgpack value into one that can be encoded as JSON.
func plain(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k := range v {
			v[k] = plain(v[k])
		}
	case map[any]any:
		m := map[string]any{}
		for k, x := range v {
			m[fmt.Sprint(k)] = plain(x)
		}
		return m
	case []any:
		for i := range v {
			v[i] = plain(v[i])
		}
	case []byte:
		return string(v)
	}
	return v
}

// list writes a server's own key-value store, read stale, one entry a line.
func (s *server) list(file string, timeout time.Duration) (any, error) {
	var r dirEnts
	if err := s.call("KVS.List", &kvRead{Datacenter: dc, AllowStale: true}, &r, timeout); err != nil {
		return nil, err
	}
	f, err := os.Create(file)
	if err != nil {
		return nil, err
	}
	w := bufio.NewWriter(f)
	for _, e := range r.Entries {
		fmt.Fprintf(w, "%q %q %d %d %d %d %q\n", e.Key, e.Value, e.CreateIndex, e.ModifyIndex, e.LockIndex, e.Flags, e.Session)
	}
	return map[string]any{"index": r.Index, "keys": len(r.Entries)}, errors.Join(w.Flush(), f.Close())
}

// snapshot requests from one server a snapshot of its own state and writes its records, sorted, one a line.
func snapshot(addr, file string, timeout time.Duration) (any, error) {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(timeout))
	var b bytes.Buffer
	b.WriteByte(5)
	if err := codec.NewEncoder(&b, handle).Encode(map[string]any{"Datacenter": dc, "Token": "", "AllowStale": true, "Op": 0}); err != nil {
		return nil, err
	}
	if _, err := c.Write(b.Bytes()); err != nil {
		return nil, err
	}
	c.(*net.TCPConn).CloseWrite()
	in := bufio.NewReader(c)
	var head struct{ Error string }
	if err := codec.NewDecoder(in, handle).Decode(&head); err != nil {
		return nil, err
	}
	if head.Error != "" {
		return nil, errors.New(head.Error)
	}
	z, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	for t := tar.NewReader(z); ; {
		h, err := t.Next()
		if err != nil {
			return nil, fmt.Errorf("no state.bin in the snapshot: %w", err)
		}
		if h.Name == "state.bin" {
			state, err := io.ReadAll(t)
			if err != nil {
				return nil, err
			}
			return records(state, file)
		}
	}
}

func records(state []byte, file string) (any, error) {
	r := bytes.NewReader(state)
	dec := codec.NewDecoder(r, handle)
	var head struct{ LastIndex uint64 }
	if err := dec.Decode(&head); err != nil {
		return nil, err
	}
	var lines []string
	for {
		kind, err := r.ReadByte()
		if err != nil {
			break
		}
		var v any
		if err := dec.Decode(&v); err != nil {
			return nil, fmt.Errorf("record of type %d: %w", kind, err)
		}
		lines = append(lines, fmt.Sprintf("%d %s", kind, canonical(v)))
	}
	sort.Strings(lines)
	return map[string]any{"index": head.LastIndex, "records": len(lines)}, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

// canonical prints a value with its fields sorted; absent and empty are the same.
func canonical(v any) string {
	switch v := v.(type) {
	case map[string]any:
		var fields []string
		for k, x := range v {
			if s := canonical(x); s != "" {
				fields = append(fields, k+":"+s)
			}
		}
		sort.Strings(fields)
		if len(fields) == 0 {
			return ""
		}
		return "{" + strings.Join(fields, " ") + "}"
	case []any:
		var items []string
		for _, x := range v {
			items = append(items, canonical(x))
		}
		if len(items) == 0 {
			return ""
		}
		return "[" + strings.Join(items, ",") + "]"
	case nil:
		return ""
	case string:
		if v == "" {
			return ""
		}
		return fmt.Sprintf("%q", v)
	case []byte:
		return canonical(string(v))
	case bool:
		if !v {
			return ""
		}
	}
	if s := fmt.Sprint(v); s != "0" {
		return s
	}
	return ""
}
