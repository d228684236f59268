package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/rpc"
	"os"

	msgpackrpc "github.com/hashicorp/net-rpc-msgpackrpc/v2"
	"github.com/hashicorp/yamux"
)

// dial returns the client of one stream. A stream runs its calls in order, so concurrent calls each need a stream.
func dial(address string, plain bool, certs string) *rpc.Client {
	conn := must(net.Dial("tcp", address))
	if certs != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(certs + "/ca.pem")))
		pair := must(tls.LoadX509KeyPair(certs+"/client.pem", certs+"/client-key.pem"))
		must(conn.Write([]byte{typeTLS}))
		conn = tls.Client(conn, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, ServerName: "server.dc1.consul"})
	}
	if plain {
		must(conn.Write([]byte{typePlain}))
		return msgpackrpc.NewClient(conn)
	}
	must(conn.Write([]byte{typeYamux}))
	session := must(yamux.Client(conn, nil))
	return msgpackrpc.NewClient(must(session.Open()))
}

// greet calls each method, and prints the replies.
func greet(client *rpc.Client) {
	check(client.Call("Status.Ping", struct{}{}, &struct{}{}))

	var text string
	check(client.Call("Greeter.Hello", "Go", &text))
	fmt.Println(text)
	fmt.Println("error:", client.Call("Greeter.Hello", "", &text))
	check(client.Call("Greeter.Repeat", RepeatArgs{Text: "ho", Times: 3}, &text))
	fmt.Println(text)

	full := Card{Photo: []byte{0, 159, 255}, Labels: map[string]string{"to": "you"}}
	full.Sender.Name, full.Sender.Age = "gopher", 200
	for _, card := range []Card{full, {}} {
		var stamped Card
		check(client.Call("Greeter.Stamp", card, &stamped))
		fmt.Printf("%+v\n", stamped)
	}

	// The first query returns at once. The second one waits until another caller is greeted.
	var last Current
	for range 2 {
		check(client.Call("Greeter.Last", Query{Index: last.Index, Digest: last.Digest}, &last))
		fmt.Println("last:", last.Value)
	}
	check(client.Call("Greeter.Forget", struct{}{}, &struct{}{}))
}
