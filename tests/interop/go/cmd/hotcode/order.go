//go:build linux && amd64

package main

import (
	"cmp"
	"debug/elf"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"proconsul.test/interop/agentproc"
)

// A role has the addresses of the functions that one kind of process has run.
type role []uint64

// readRecords returns the roles in the order of the binary. A client agent's functions come first, so that they are one range.
func readRecords(directory string) (roles []role) {
	for _, name := range []string{"client", "server"} {
		var r role
		for _, file := range agentproc.Must(filepath.Glob(filepath.Join(directory, name+"-*"))) {
			for _, line := range strings.Fields(string(agentproc.Must(os.ReadFile(file)))) {
				r = append(r, agentproc.Must(strconv.ParseUint(line, 16, 64)))
			}
		}
		roles = append(roles, r)
	}
	return roles
}

// symbolList returns the names of the functions, a line for each, as LLD's --symbol-ordering-file takes them. Within a role they keep the
// order of the binary, in which LLD has put callers beside their callees. The role's cold parts follow them, the smallest first, because
// little of a large one runs.
func symbolList(symbols []elf.Symbol, roles []role) string {
	unlisted := map[uint64]elf.Symbol{}
	for _, symbol := range symbols {
		if isCode(symbol) {
			unlisted[symbol.Value] = symbol
		}
	}
	coldBytes := func(symbol elf.Symbol) uint64 {
		if strings.HasSuffix(symbol.Name, coldSuffix) {
			return symbol.Size
		}
		return 0
	}
	var out strings.Builder
	for _, r := range roles {
		var run []elf.Symbol
		for _, address := range slices.Sorted(slices.Values(r)) {
			if symbol, isUnlisted := unlisted[address]; isUnlisted {
				run = append(run, symbol)
				delete(unlisted, address)
			}
		}
		slices.SortStableFunc(run, func(a, b elf.Symbol) int { return cmp.Compare(coldBytes(a), coldBytes(b)) })
		for _, symbol := range run {
			fmt.Fprintln(&out, symbol.Name)
		}
	}
	return out.String()
}
