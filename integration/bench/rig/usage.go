package rig

import (
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Usage holds the CPU and memory use of a process.
type Usage struct {
	CPU       time.Duration // user and system time since the process started
	ChildCPU  time.Duration `json:"Children"` // user and system time of the children that it waited for
	RSS       int64         // resident bytes
	AnonRSS   int64         `json:"Anon"` // resident bytes not backed by a file, which excludes the mapped Raft log
	HeapInUse uint64        // measured after garbage collection, if that was requested

	GCDuration     time.Duration `json:"Collection"`   // median of three full collections, if they were requested
	LongestGCPause time.Duration `json:"LongestPause"` // longest of the last 256 garbage collection pauses
}

// readUsage returns the Usage of this process. If runGC is set, it collects garbage first.
func readUsage(runGC bool) (any, error) {
	// The first collection only moves the contents of each sync.Pool to its victim cache.
	var collections [3]time.Duration
	for i := 0; runGC && i < len(collections); i++ {
		start := time.Now()
		runtime.GC()
		collections[i] = time.Since(start)
	}
	slices.Sort(collections[:])
	var memStats runtime.MemStats
	runtime.ReadMemStats(&memStats)
	u := Usage{
		HeapInUse:      memStats.HeapInuse,
		GCDuration:     collections[1],
		LongestGCPause: time.Duration(slices.Max(memStats.PauseNs[:])),
	}
	var rusage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &rusage); err != nil {
		return nil, err
	}
	u.CPU = time.Duration(rusage.Utime.Nano() + rusage.Stime.Nano())
	if err := syscall.Getrusage(syscall.RUSAGE_CHILDREN, &rusage); err != nil {
		return nil, err
	}
	u.ChildCPU = time.Duration(rusage.Utime.Nano() + rusage.Stime.Nano())
	var err error
	if u.RSS, err = ReadStatusBytes(os.Getpid(), "VmRSS"); err != nil {
		return nil, err
	}
	u.AnonRSS, err = ReadStatusBytes(os.Getpid(), "RssAnon")
	return u, err
}

// ReadStatusBytes returns a size field of /proc/PID/status, such as VmRSS, in bytes.
func ReadStatusBytes(pid int, field string) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kib, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("process %d has no %s", pid, field)
}

// commonHandlers returns the handlers for the requests that every role supports.
func commonHandlers() map[string]handler {
	var profile *os.File
	return map[string]handler{
		"usage": withArg(readUsage),
		"profile": withArg(func(path string) (any, error) { // an empty path stops profiling
			if path == "" {
				pprof.StopCPUProfile()
				return nil, profile.Close()
			}
			var err error
			if profile, err = os.Create(path); err != nil {
				return nil, err
			}
			return nil, pprof.StartCPUProfile(profile)
		}),
		"heap": withArg(func(path string) (any, error) {
			f, err := os.Create(path)
			if err != nil {
				return nil, err
			}
			defer f.Close()
			runtime.GC()
			return nil, pprof.WriteHeapProfile(f)
		}),
	}
}

// Usage returns the CPU and memory use of the process. If runGC is set, the process collects garbage first.
func (p *Proc) Usage(runGC bool) (u Usage, err error) {
	err = p.Call("usage", runGC, &u)
	return u, err
}
