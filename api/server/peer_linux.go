package server

import (
	"encoding/binary"
	"errors"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// peerOf returns the user and groups of the process that opened the other end of a unix socket.
func peerOf(conn syscall.Conn) (p socketPeer, ok bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return socketPeer{}, false
	}

	var cred *unix.Ucred
	var sockoptErr error
	err = raw.Control(func(fd uintptr) {
		cred, sockoptErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if sockoptErr == nil {
			p.groups, sockoptErr = peerGroups(fd)
		}
	})
	if err != nil || sockoptErr != nil {
		return socketPeer{}, false
	}

	p.uid = cred.Uid
	p.groups = append(p.groups, cred.Gid)
	return p, true
}

// peerGroups returns the supplementary groups of the process at the other end of the unix socket fd. Linux before 4.13
// doesn't report them, so the list is empty there.
func peerGroups(fd uintptr) ([]uint32, error) {
	const gidSize = 4 // bytes in a group ID
	buf := make([]byte, 64*gidSize)
	for {
		size := uint32(len(buf))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&buf[0])), uintptr(unsafe.Pointer(&size)), 0)
		switch {
		case errno == 0:
			groups := make([]uint32, 0, size/gidSize)
			for i := uint32(0); i+gidSize <= size; i += gidSize {
				groups = append(groups, binary.NativeEndian.Uint32(buf[i:]))
			}
			return groups, nil
		case errno == unix.ERANGE && int(size) > len(buf):
			buf = make([]byte, size) // too small, so retry with the size that the kernel asked for
		case errors.Is(errno, unix.ENOPROTOOPT):
			return nil, nil
		default:
			return nil, errno
		}
	}
}
