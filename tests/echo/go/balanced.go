package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The retry policy is how grpc-go is told that a call may run twice.
const serviceConfig = `{
	"loadBalancingConfig": [{"round_robin": {}}],
	"methodConfig": [{
		"name": [{"service": "echo.Echo"}],
		"retryPolicy": {"maxAttempts": 3, "initialBackoff": "0.01s", "maxBackoff": "0.1s", "backoffMultiplier": 2, "retryableStatusCodes": ["UNAVAILABLE"]}
	}]
}`

// callBalanced is the client of the benchmark of bad days.
func callBalanced(interval, deadline time.Duration, servers []string) {
	var state resolver.State
	for _, server := range servers {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: server})
	}
	list := manual.NewBuilderWithScheme("list")
	list.InitialState(state)
	client := must(grpc.NewClient("list:///echo",
		grpc.WithResolvers(list),
		grpc.WithDefaultServiceConfig(serviceConfig),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy()))
	payload := bytes.Repeat([]byte{7}, 100)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		// The place of a failed call stays empty.
		latencies := make([]string, must(strconv.Atoi(strings.TrimPrefix(lines.Text(), "run "))))
		var running sync.WaitGroup
		start := time.Now()
		for call := range latencies {
			time.Sleep(time.Until(start.Add(time.Duration(call) * interval)))
			began := time.Now()
			running.Add(1)
			go func() {
				defer running.Done()
				ctx, cancel := context.WithTimeout(context.Background(), deadline)
				defer cancel()
				reply := new(wrapperspb.BytesValue)
				err := client.Invoke(ctx, "/echo.Echo/Echo", wrapperspb.Bytes(payload), reply)
				if err == nil && bytes.Equal(reply.Value, payload) || status.Code(err) == codes.NotFound {
					latencies[call] = fmt.Sprint(time.Since(began).Microseconds())
				}
			}()
		}
		running.Wait()
		fmt.Println(strings.Join(latencies, " "))
	}
}
