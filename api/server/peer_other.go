//go:build !linux

package server

import "syscall"

// peerOf always fails on this system. Nodes run only on Linux, but this package builds elsewhere too.
func peerOf(syscall.Conn) (p socketPeer, ok bool) { return socketPeer{}, false }
