package agentproc

import "syscall"

// DiesWithParent has the kernel kill a server when the benchmark crashes.
func DiesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
