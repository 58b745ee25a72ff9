package spawn

import (
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"runtime"
	"testing"
	"unsafe"

	"github.com/syscollective/saltpeter/internal/test/testenv"
	"golang.org/x/sys/unix"
)

// A process can't find out what its filter forbids, so even one that allows everything must rule out ptrace.
func TestSystemCallFilterDisablesPtrace(t *testing.T) {
	testenv.RequireSystemTier(t)
	out, err := exec.Command("/proc/self/exe", "filtered").CombinedOutput()

	if want := "uses ptrace: false\n"; err != nil || string(out) != want {
		t.Errorf("got %q, %v, want %q", out, err, want)
	}
}

// printPtraceUseUnderFilter installs a system call filter, and prints whether a new executor would use ptrace.
func printPtraceUseUnderFilter() int {
	runtime.LockOSThread()
	allowAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}}
	_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) // a failure shows in the next call
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&allowAll)))
	if errno != 0 {
		fmt.Println(errno)
		return 1
	}

	ctx, cancel := context.WithCancel(context.Background())
	cancel() // keeps the process in its systemd unit
	executor := NewLocalExecutor(ctx, "", "", false, SaltMinion{}, slog.New(slog.DiscardHandler))
	fmt.Println("uses ptrace:", executor.usePtrace)
	return 0
}
