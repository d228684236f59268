// Greeter is a Go client and a Go server of a service that proconsul-rpc declares as a trait. The trait is in
// crates/rpc/tests/it/go.rs.
//
//	greeter -listen 127.0.0.1:0
//	greeter -call HOST:PORT [-plain] [-certs FOLDER]
//	greeter -jobs HOST:PORT
package main

import (
	"flag"
	"log"
)

// The first byte of a connection selects its protocol.
const (
	typePlain = 0 // net/rpc
	typeTLS   = 3 // TLS, and then another type byte
	typeYamux = 4 // net/rpc on each stream of a yamux session
)

// Card is a struct of the service. In Rust it has `#[serde(rename_all = "PascalCase")]`, and Photo is a `bytes::Bytes`.
type Card struct {
	Photo  []byte
	Labels map[string]string
	Sender struct {
		Name string
		Age  uint8
	}
}

// RepeatArgs holds the arguments of a method that has several. They are a list on the wire.
type RepeatArgs struct {
	_struct struct{} `codec:",toarray"`
	Text    string
	Times   int
}

// Query is the request of a blocking query. The server replies when its value differs from the one with this Index and Digest.
type Query struct {
	Argument      struct{}
	Index, Digest uint64
}

// Current is the reply of a blocking query.
type Current struct {
	Value         string
	Index, Digest uint64
}

func main() {
	listen := flag.String("listen", "", "serve on this address")
	call := flag.String("call", "", "call the server at this address")
	plain := flag.Bool("plain", false, "call without yamux")
	certs := flag.String("certs", "", "call with mTLS: the folder of ca.pem, client.pem and client-key.pem")
	jobs := flag.String("jobs", "", "read a stream of the example `jobs` at this address")
	flag.Parse()
	switch {
	case *listen != "":
		serve(*listen)
	case *call != "":
		greet(dial(*call, *plain, *certs))
	case *jobs != "":
		followJob(*jobs)
	default:
		log.Fatal("give -listen, -call or -jobs")
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
