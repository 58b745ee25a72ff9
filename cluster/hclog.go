package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
)

// logRepeatInterval is the minimum time between two identical log messages from Raft. While a peer is down, Raft
// repeats the same message several times per second.
const logRepeatInterval = 10 * time.Second

// raftLogSink writes Raft's log messages to slog. It lowers each message by one level, because this package already
// logs the events that matter to operators. It also rate-limits repeated errors and warnings.
type raftLogSink struct {
	out *slog.Logger
	// recent stays small, because Raft's messages are constant strings. hclog never calls a sink concurrently.
	recent map[string]recentMessage
}

type recentMessage struct {
	loggedAt   time.Time
	suppressed int // repeats since loggedAt
}

func newRaftLogger(out *slog.Logger) hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off})
	logger.RegisterSink(&raftLogSink{out: out, recent: map[string]recentMessage{}})
	return logger
}

// slogLevels maps each of Raft's log levels to the slog level one step lower. Raft's debug and trace messages are
// dropped.
var slogLevels = map[hclog.Level]slog.Level{
	hclog.Error: slog.LevelWarn,
	hclog.Warn:  slog.LevelInfo,
	hclog.Info:  slog.LevelDebug,
}

// Accept implements hclog.SinkAdapter.
func (s *raftLogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	slogLevel, ok := slogLevels[level]
	if !ok || !s.out.Enabled(context.Background(), slogLevel) {
		return
	}

	// Rate-limit Raft's errors and warnings.
	if slogLevel > slog.LevelDebug {
		last := s.recent[msg]
		if time.Since(last.loggedAt) < logRepeatInterval {
			last.suppressed++
			s.recent[msg] = last
			return
		}
		s.recent[msg] = recentMessage{loggedAt: time.Now()}
		if last.suppressed > 0 {
			args = append(args, "repeated", last.suppressed)
		}
	}

	if name != "" {
		msg = name + ": " + msg
	}
	s.out.Log(context.Background(), slogLevel, msg, convertLogArgs(args)...)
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
