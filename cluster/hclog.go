package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// logRepeatInterval is the minimum time between two identical log messages from Raft. While a peer is down, Raft
// repeats the same message several times per second.
const logRepeatInterval = 10 * time.Second

// raftLogger writes Raft's log messages to slog. It lowers each message by one level, because this package already logs
// the events that matter to operators. It also rate-limits repeated errors and warnings.
type raftLogger struct {
	hclog.Logger // no-op implementation of the methods that Raft never calls

	name    string
	out     *slog.Logger
	args    []any
	limiter *logLimiter
}

// logLimiter rate-limits repeated log messages. Its maps stay small because Raft's messages are constant strings.
type logLimiter struct {
	mu         sync.Mutex // guards lastLogged and suppressed
	lastLogged map[string]time.Time
	suppressed map[string]int
}

func newRaftLogger(out *slog.Logger) *raftLogger {
	return &raftLogger{
		Logger:  hclog.NewNullLogger(),
		out:     out,
		limiter: &logLimiter{lastLogged: map[string]time.Time{}, suppressed: map[string]int{}},
	}
}

// allow reports whether msg may be logged now. If so, it also returns how many times msg was suppressed since it was
// last logged.
func (l *logLimiter) allow(msg string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	loggedAt, loggedBefore := l.lastLogged[msg]
	if loggedBefore && now.Sub(loggedAt) < logRepeatInterval {
		l.suppressed[msg]++
		return 0, false
	}
	suppressed = l.suppressed[msg]
	l.lastLogged[msg] = now
	l.suppressed[msg] = 0
	return suppressed, true
}

// slogLevels maps each of Raft's log levels to the slog level one step lower. Raft's debug and trace messages are
// dropped.
var slogLevels = map[hclog.Level]slog.Level{
	hclog.Error: slog.LevelWarn,
	hclog.Warn:  slog.LevelInfo,
	hclog.Info:  slog.LevelDebug,
}

// Log implements hclog.Logger.
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	slogLevel, ok := slogLevels[level]
	if !ok || !l.out.Enabled(context.Background(), slogLevel) {
		return
	}
	args = append(slices.Clone(l.args), args...)

	// Rate-limit Raft's errors and warnings.
	if slogLevel > slog.LevelDebug {
		suppressed, allowed := l.limiter.allow(msg)
		if !allowed {
			return
		}
		if suppressed > 0 {
			args = append(args, "repeated", suppressed)
		}
	}

	if l.name != "" {
		msg = l.name + ": " + msg
	}
	l.out.Log(context.Background(), slogLevel, msg, convertLogArgs(args)...)
}

// convertLogArgs adapts hclog's key-value arguments to slog, in place. It turns hclog.Format values into strings, and
// renames the key "error" to "err".
func convertLogArgs(args []any) []any {
	for i, arg := range args {
		// An hclog.Format is a format string followed by its arguments.
		if f, ok := arg.(hclog.Format); ok && len(f) > 0 {
			format, formatArgs := fmt.Sprint(f[0]), f[1:]
			args[i] = fmt.Sprintf(format, formatArgs...)
		}
		isKey := i%2 == 0
		if isKey && arg == "error" {
			args[i] = "err"
		}
	}
	return args
}

func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *raftLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *raftLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *raftLogger) With(args ...any) hclog.Logger {
	child := *l
	child.args = append(slices.Clone(l.args), args...)
	return &child
}

func (l *raftLogger) Named(name string) hclog.Logger {
	child := *l
	child.name = name
	if l.name != "" {
		child.name = l.name + "." + name
	}
	return &child
}
