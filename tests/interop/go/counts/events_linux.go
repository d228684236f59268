package counts

import (
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Begin starts to count for these processes, and returns the function that ends the count.
func Begin(pids ...int) (end func() Counts) {
	var calls, switches, allocations counter
	for _, pid := range pids {
		calls.add(pid, unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: number("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id")})
		switches.add(pid, unix.PerfEventAttr{Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_CONTEXT_SWITCHES})
		if os.Getenv("COUNT_ALLOCATIONS") != "" {
			allocations.addAllocators(pid)
		}
	}
	for _, descriptor := range slices.Concat(calls, switches, allocations) {
		_ = unix.IoctlSetInt(descriptor, unix.PERF_EVENT_IOC_RESET, 0)
	}
	return func() Counts {
		counted := Counts{calls.read(), switches.read(), allocations.read()}
		for _, descriptor := range slices.Concat(calls, switches, allocations) {
			unix.Close(descriptor)
		}
		return counted
	}
}

// A counter has the descriptor of one event for each thread. Threads that start later inherit the event.
type counter []int

func (c *counter) add(pid int, event unix.PerfEventAttr) {
	event.Size, event.Bits = uint32(unsafe.Sizeof(event)), unix.PerfBitInherit
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if descriptor, err := unix.PerfEventOpen(&event, id, -1, -1, unix.PERF_FLAG_FD_CLOEXEC); err == nil {
			*c = append(*c, descriptor)
		}
	}
}

// addAllocators sets a probe on each of the allocators that the process's binary has.
func (c *counter) addAllocators(pid int) {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	file, err := elf.Open(path)
	if err != nil {
		return
	}
	defer file.Close()
	text, name := file.Section(".text"), append([]byte(path), 0)
	var pinner runtime.Pinner
	pinner.Pin(&name[0])
	defer pinner.Unpin()
	for _, address := range allocatorAddresses(file) {
		c.add(pid, unix.PerfEventAttr{
			Type: uint32(number("/sys/bus/event_source/devices/uprobe/type")),
			Ext1: uint64(uintptr(unsafe.Pointer(&name[0]))),
			Ext2: address - text.Addr + text.Offset,
		})
	}
}

func allocatorAddresses(file *elf.File) (addresses []uint64) {
	// A Go program has this table even without its symbols.
	if section := file.Section(".gopclntab"); section != nil {
		lines, _ := section.Data()
		table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, file.Section(".text").Addr))
		if err == nil && table.LookupFunc("runtime.mallocgc") != nil {
			addresses = append(addresses, table.LookupFunc("runtime.mallocgc").Entry)
		}
	}
	symbols, _ := file.Symbols()
	for _, symbol := range symbols {
		if slices.Contains(Allocators, symbol.Name) {
			addresses = append(addresses, symbol.Value)
		}
	}
	return addresses
}

func (c counter) read() (sum float64) {
	for _, descriptor := range c {
		var value [8]byte
		if _, err := unix.Read(descriptor, value[:]); err == nil {
			sum += float64(binary.NativeEndian.Uint64(value[:]))
		}
	}
	return sum
}

// number returns the number in a file of the kernel, or 0.
func number(file string) uint64 {
	content, _ := os.ReadFile(file)
	value, _ := strconv.ParseUint(strings.TrimSpace(string(content)), 10, 64)
	return value
}
