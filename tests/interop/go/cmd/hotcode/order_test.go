//go:build linux && amd64

package main

import (
	"debug/elf"
	"maps"
	"testing"
)

func TestTheListNamesEachFunctionOnceWithTheFirstRoleThatRunsIt(t *testing.T) {
	function := func(name string, address uint64) elf.Symbol {
		return elf.Symbol{Name: name, Value: address, Size: 1, Info: elf.ST_INFO(elf.STB_LOCAL, elf.STT_FUNC)}
	}
	symbols := []elf.Symbol{
		{Name: "both.cold", Value: 0, Size: 1}, function("server", 1), function("both", 2), function("client", 3), function("unused", 4),
		{Name: "label", Value: 3},
	}
	got := symbolList(symbols, []role{{3, 0, 2, 3}, {2, 1}})
	if got != "both\nclient\nboth.cold\nserver\n" {
		t.Errorf("the list is %q", got)
	}
}

func TestAColdPartIsEnteredWhereItsFunctionJumpsTo(t *testing.T) {
	// jne 0x124, jmp 0x110 (within the function), call 0x126, jmp 0x128
	code := []byte("\x0f\x85\x1e\x00\x00\x00" + "\xe9\x05\x00\x00\x00" + "\xe8\x16\x00\x00\x00" + "\xe9\x13\x00\x00\x00")
	symbols := []elf.Symbol{{Name: "f", Value: 0x100, Size: uint64(len(code))}, {Name: "f.cold", Value: 0x120, Size: 0x10}}
	if got := entries(symbols, code, 0x100); !maps.Equal(got, map[uint64]uint64{0x100: 0x100, 0x124: 0x120, 0x128: 0x120}) {
		t.Errorf("the entries are %x", got)
	}
}
