package agentproc

import "syscall"

// diesWithParent has the kernel kill a server when the benchmark crashes.
func diesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
