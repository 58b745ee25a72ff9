package health

import (
	"testing"
	"time"
)

func TestWaitingForCPUIsNoSlowDisk(t *testing.T) {
	tests := []struct {
		writeTime, cpuWait time.Duration
		want               bool
	}{
		{100 * time.Millisecond, 0, false},
		{450 * time.Millisecond, 0, true},
		{450 * time.Millisecond, 400 * time.Millisecond, false},
		{900 * time.Millisecond, 400 * time.Millisecond, true},
	}
	for _, test := range tests {
		if got := isDiskSlow(test.writeTime, func() time.Duration { return test.cpuWait }); got != test.want {
			t.Errorf("isDiskSlow(%v, %v) = %v, want %v", test.writeTime, test.cpuWait, got, test.want)
		}
	}
}
