//go:build linux && amd64

package main

import (
	"debug/elf"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"proconsul.test/interop/agentproc"
)

const breakpoint = 0xcc

// tracee is a process with a breakpoint on every function that has not run yet. Addresses are those of its file.
type tracee struct {
	memory, records *os.File
	base            uint64
	firstBytes      map[uint64]byte
	// symbols has the address of the function, or of the cold part, that each breakpoint is in.
	symbols map[uint64]uint64
}

// trace runs the binary, and returns its exit code. A file in the directory gets a line with the address of each function that is hit.
func trace(binary string, args []string, directory string) int {
	// Linux takes requests for a tracee only from the thread that started it.
	runtime.LockOSThread()
	role := "client"
	if slices.Contains(args, "-server") || strings.Contains(strings.Join(args, " "), "server = true") {
		role = "server"
	}
	if slices.Contains(args, "-h") {
		role = "command"
	}
	attributes := os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}, Sys: &syscall.SysProcAttr{Ptrace: true}}
	pid := agentproc.Must(os.StartProcess(binary, append([]string{binary}, args...), &attributes)).Pid
	agentproc.Must(unix.Wait4(pid, nil, 0, nil))
	agentproc.Must(0, unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACECLONE|unix.PTRACE_O_EXITKILL))
	t := arm(binary, pid)
	t.records = agentproc.Must(os.CreateTemp(directory, role+"-"))
	for thread, signal := pid, unix.Signal(0); ; {
		_ = unix.PtraceCont(thread, int(signal)) // The thread may have ended.
		var status unix.WaitStatus
		thread = agentproc.Must(unix.Wait4(-1, &status, unix.WALL, nil))
		if thread == pid && !status.Stopped() {
			return status.ExitStatus()
		}
		switch signal = status.StopSignal(); {
		case signal == unix.SIGTRAP && status.TrapCause() == 0:
			t.hit(thread)
			signal = 0
		case signal == unix.SIGTRAP || signal == unix.SIGSTOP || !status.Stopped():
			// A thread has started or ended.
			signal = 0
		}
	}
}

// arm sets the breakpoints in a process that has not begun to run.
func arm(binary string, pid int) *tracee {
	t := &tracee{firstBytes: map[uint64]byte{}, symbols: map[uint64]uint64{}}
	t.memory = agentproc.Must(os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0))
	agentproc.Must(fmt.Sscanf(string(agentproc.Must(os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)))), "%x-", &t.base))
	file := agentproc.Must(elf.Open(binary))
	defer file.Close()
	symbols := agentproc.Must(file.Symbols())
	for number, section := range file.Sections {
		if !strings.HasPrefix(section.Name, ".text") {
			continue
		}
		code := agentproc.Must(section.Data())
		inSection := slices.DeleteFunc(slices.Clone(symbols), func(symbol elf.Symbol) bool { return int(symbol.Section) != number || !isCode(symbol) })
		for entry, symbol := range entries(inSection, code, section.Addr) {
			t.symbols[entry] = symbol
			t.firstBytes[entry], code[entry-section.Addr] = code[entry-section.Addr], breakpoint
		}
		agentproc.Must(t.memory.WriteAt(code, int64(t.base+section.Addr)))
	}
	return t
}

// hit records the function at which a thread has stopped, and lets the thread begin that function again.
func (t *tracee) hit(thread int) {
	var registers unix.PtraceRegs
	if unix.PtraceGetRegs(thread, &registers) != nil {
		return
	}
	registers.Rip--
	address := registers.Rip - t.base
	_, _ = t.memory.WriteAt([]byte{t.firstBytes[address]}, int64(registers.Rip))
	_ = unix.PtraceSetRegs(thread, &registers)
	agentproc.Must(fmt.Fprintf(t.records, "%x\n", t.symbols[address]))
}
