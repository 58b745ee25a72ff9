//go:build crashpoints

package seams

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/crash/point"
)

// markerFD is a file descriptor that is never open. Writes to it have no effect, but appear in the output of strace.
const markerFD = 1 << 20

// replyDelay is the time after a handler returns at which its response is assumed to have been written.
const replyDelay = 2 * time.Millisecond

// injector holds the armed crash point, and kills or stops the process when it is reached.
type injector struct {
	logPath, armPath string
	writeMarkers     bool

	mu           sync.Mutex // guards the fields below
	point        point.Point
	lastMarkerID uint64
}

func newInjector(getenv func(string) string) (*injector, error) {
	inj := &injector{
		logPath:      getenv("SP_CRASHLOG"),
		armPath:      getenv("SP_CRASHARM"),
		writeMarkers: getenv("SP_CRASHMARKS") != "",
	}
	if inj.armPath != "" {
		_ = os.Remove(inj.armPath) // an earlier process may have left it
	}
	var err error
	inj.point, err = point.Parse(getenv("SP_CRASHPOINT"))
	return inj, err
}

// hit records that the process has reached the named point. If the armed point fires, hit kills or stops the process.
func (inj *injector) hit(name string) {
	if inj.writeMarkers {
		inj.writeMarker(name)
	}
	inj.mu.Lock()
	inj.takeArmFile()
	if !inj.point.Hit(name) {
		inj.mu.Unlock()
		return
	}
	inj.point.Record(inj.logPath, true) // sync, because the process may be about to die
	sig := inj.point.Signal
	inj.mu.Unlock()
	_ = syscall.Kill(os.Getpid(), sig)
	if sig == syscall.SIGKILL {
		select {} // block until the signal arrives
	}
}

// takeArmFile reads a new crash point from the file at inj.armPath, if that exists. Errors are only printed, because
// the test notices anyway that the point is never hit. The caller must hold inj.mu.
func (inj *injector) takeArmFile() {
	taken := inj.armPath + ".taken"
	if os.Rename(inj.armPath, taken) != nil {
		return
	}
	b, err := os.ReadFile(taken)
	if err == nil {
		inj.point, err = point.Parse(strings.TrimSpace(string(b)))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "crash point:", err)
	}
}

// writeMarker makes text appear in the output of strace, if markers are enabled.
func (inj *injector) writeMarker(text string) {
	if inj.writeMarkers {
		_, _ = syscall.Write(markerFD, []byte("SPMARK "+text))
	}
}

// nextMarkerID returns a new ID for a Raft proposal. The markers that are written to the output of strace use it to
// show which proposal they belong to.
func (inj *injector) nextMarkerID() uint64 {
	inj.mu.Lock()
	defer inj.mu.Unlock()
	inj.lastMarkerID++
	return inj.lastMarkerID
}
