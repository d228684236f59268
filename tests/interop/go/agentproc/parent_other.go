//go:build !linux

package agentproc

import "syscall"

// DiesWithParent has no means outside Linux.
func DiesWithParent() *syscall.SysProcAttr { return nil }
