//go:build !linux

package agentproc

import "syscall"

// diesWithParent has no means outside Linux.
func diesWithParent() *syscall.SysProcAttr { return nil }
