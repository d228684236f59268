//go:build linux && amd64

package main

import (
	"debug/elf"
	"maps"
	"strings"
	"testing"
)

func TestTheScriptNamesEachFunctionOnceAndWithoutTheHashesOfItsBuild(t *testing.T) {
	const tokio = "deps/proconsul-33.tokio-17.tokio.702f59773cb8e3ba-cgu.0.rcgu.o.rcgu.o"
	linkMap := strings.Join([]string{
		"  100  100  10  16  " + tokio + ":(.text._ZN5tokio4poll17h45220469256856bdE)",
		"  100  100  10   1      tokio::poll",
		"  110  110  10  16  " + tokio + ":(.text._ZN5tokio4poll17h0779f05b66fbc704E.llvm.123)",
		"  120  120  10  16  " + tokio + ":(.text._RNvCsjrHSEGnQ3l9_3std5write)",
		"  130  130  10  16  " + tokio + ":(.text._ZN5tokio6unused17h0779f05b66fbc704E)",
		"  140  140  40  16  deps/libaws_lc_sys-67.rlib(f8e4fd781484bd36-aes.o):(.text)",
	}, "\n")
	got := script(readMap(strings.NewReader(linkMap)), []role{{"first", []uint64{0x120, 0x110}}, {"second", []uint64{0x100, 0x160, 0x900}}})
	want := "/* first */\n*.tokio.*-cgu.*(\n.text._RNvCs*_3std5write\n.text._ZN5tokio4poll17h*\n)\n/* second */\n*aes.o(\n.text\n)\n}"
	if !strings.Contains(got, want) {
		t.Errorf("the script is\n%s", got)
	}
}

func TestTheListNamesEachFunctionOnceWithTheFirstRoleThatRunsIt(t *testing.T) {
	function := func(name string, address uint64) elf.Symbol {
		return elf.Symbol{Name: name, Value: address, Size: 1, Info: elf.ST_INFO(elf.STB_LOCAL, elf.STT_FUNC)}
	}
	symbols := []elf.Symbol{
		{Name: "both.cold", Value: 0, Size: 1}, function("server", 1), function("both", 2), function("client", 3), function("unused", 4),
		{Name: "label", Value: 3},
	}
	got := symbolList(symbols, []role{{"first", []uint64{3, 0, 2, 3}}, {"second", []uint64{2, 1}}})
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
