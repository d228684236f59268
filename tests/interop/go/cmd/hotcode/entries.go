//go:build linux && amd64

package main

import (
	"debug/elf"
	"encoding/binary"
	"strings"
)

// coldSuffix ends the name of the blocks that a compiler has moved out of a function.
const coldSuffix = ".cold"

// isCode is true for a function, and for a function's cold part, to which LLVM gives no type.
func isCode(symbol elf.Symbol) bool {
	return symbol.Size > 0 && (elf.ST_TYPE(symbol.Info) == elf.STT_FUNC || strings.HasSuffix(symbol.Name, coldSuffix))
}

// entries returns the addresses at which a thread enters the given symbols, each with the address of its symbol. `code` begins at `base`.
//
// A cold part is entered by jumps from its function. They are found by their opcodes, without decoding the instructions between them: other
// bytes will hardly look like a jump into that very range. Entries through jump tables are missed, which costs memory and nothing else.
func entries(symbols []elf.Symbol, code []byte, base uint64) map[uint64]uint64 {
	found := map[uint64]uint64{}
	coldParts := map[string]elf.Symbol{}
	for _, symbol := range symbols {
		if function, isCold := strings.CutSuffix(symbol.Name, coldSuffix); isCold {
			coldParts[function] = symbol
		} else {
			found[symbol.Value] = symbol.Value
		}
	}
	for _, function := range symbols {
		cold, hasColdPart := coldParts[function.Name]
		if !hasColdPart {
			continue
		}
		body := code[function.Value-base:][:function.Size]
		for end := 5; end <= len(body); end++ {
			isJump := body[end-5] == 0xe9 || end > 5 && body[end-6] == 0x0f && body[end-5]&0xf0 == 0x80
			target := function.Value + uint64(end) + uint64(int32(binary.LittleEndian.Uint32(body[end-4:])))
			if isJump && target >= cold.Value && target < cold.Value+cold.Size {
				found[target] = cold.Value
			}
		}
	}
	return found
}
