//go:build !linux

package server

import "syscall"

// peerOf always fails on this system. Nodes run only on Linux, but spctl must build elsewhere too.
func peerOf(syscall.Conn) (p peer, ok bool) { return peer{}, false }
