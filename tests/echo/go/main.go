// The Go peers of the echo benchmark: grpc-go and net/rpc. The arguments and commands are those of Role in ../src/main.rs.
package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// An echoFunc makes one call on its connection.
type echoFunc func(payload []byte) ([]byte, error)

type system struct {
	serve   func(net.Listener) error
	connect func(address string, size int) (echoFunc, error)
}

// Go sets TCP_NODELAY on every connection.
var systems = map[string]system{
	"grpc-go":    {serveGRPC, connectGRPC},
	"go-netrpc":  {serveNetRPC, connectNetRPC},
	"go-msgpack": {serveMsgpack, connectMsgpack},
}

func main() {
	args := os.Args[1:]
	known := len(args) >= 2 && systems[args[1]].serve != nil
	switch {
	case known && args[0] == "server":
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		go func() { log.Fatal(systems[args[1]].serve(listener)) }()
		fmt.Println(listener.Addr())
		must(io.Copy(io.Discard, os.Stdin))
	case known && args[0] == "client" && len(args) == 5:
		followCommands(systems[args[1]], args[2], must(strconv.Atoi(args[3])), must(strconv.Atoi(strings.TrimPrefix(args[4], "unary:"))))
	case known && args[0] == "balanced" && len(args) > 5:
		callBalanced(must(time.ParseDuration(args[3]+"ms")), must(time.ParseDuration(args[4]+"ms")), args[5:])
	default:
		log.Fatal("usage: server SYSTEM, client SYSTEM ADDRESS IN_FLIGHT BYTES, or balanced grpc-go grpc INTERVAL DEADLINE SERVER...")
	}
}

func followCommands(system system, address string, inFlight, size int) {
	payload := make([]byte, size)
	for position := range payload {
		payload[position] = byte(position % 251)
	}
	var clients []echoFunc
	var dialed []*grpc.ClientConn
	var latencies []time.Duration
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		number := must(strconv.Atoi(argument))
		switch command {
		case "connect":
			for range number {
				echo := must(system.connect(address, size))
				if !bytes.Equal(must(echo(payload)), payload) {
					log.Fatal("the reply differs from the request")
				}
				clients = append(clients, echo)
			}
			fmt.Println(number)
		case "dial":
			for range number {
				dialed = append(dialed, must(dialGRPC(address)))
			}
			fmt.Println(number)
		case "request", "reply", "download", "upload":
			runTransfers(dialed, inFlight, command, number)
			fmt.Println(number)
		case "run":
			latencies = run(clients, inFlight, time.Duration(number)*time.Millisecond, payload)
			fmt.Println(len(latencies))
		case "percentile":
			slices.Sort(latencies)
			fmt.Println(latencies[len(latencies)*number/100].Nanoseconds())
		default:
			log.Fatal("unknown command")
		}
	}
}

func run(clients []echoFunc, inFlight int, length time.Duration, payload []byte) []time.Duration {
	end := time.Now().Add(length)
	latencies := make([][]time.Duration, len(clients)*inFlight)
	var callers sync.WaitGroup
	for client, echo := range clients {
		for caller := range inFlight {
			callers.Add(1)
			go func() {
				defer callers.Done()
				var own []time.Duration
				for began := time.Now(); len(own) == 0 || began.Before(end); {
					if len(must(echo(payload))) != len(payload) {
						log.Fatal("the reply has another length")
					}
					latency := time.Since(began)
					own = append(own, latency)
					began = began.Add(latency)
				}
				latencies[client*inFlight+caller] = own
			}()
		}
	}
	callers.Wait()
	return slices.Concat(latencies...)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
