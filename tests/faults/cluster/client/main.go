// The client of the cluster scenarios. It speaks net/rpc over yamux, with HashiCorp's modules, and judges the history.
package main

import (
	"fmt"
	"os"
)

func main() {
	commands := map[string]func() error{"proxy": proxy, "workload": workloadCommand, "judge": judgeCommand, "flood": flood, "fill": fill}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: client proxy|workload|judge|flood|fill [flags]")
		os.Exit(2)
	}
	run := commands[os.Args[1]]
	os.Args = os.Args[1:]
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
