//go:build linux && amd64

package main

import (
	"debug/elf"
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
	function := elf.ST_INFO(elf.STB_LOCAL, elf.STT_FUNC)
	symbols := []elf.Symbol{
		{Name: "server", Value: 1, Info: function}, {Name: "both", Value: 2, Info: function}, {Name: "client", Value: 3, Info: function},
		{Name: "unused", Value: 4, Info: function}, {Name: "label", Value: 3},
	}
	if got := symbolList(symbols, []role{{"first", []uint64{3, 2, 3}}, {"second", []uint64{2, 1}}}); got != "both\nclient\nserver\n" {
		t.Errorf("the list is %q", got)
	}
}
