package health

import (
	"testing"
	"time"
)

func TestOffsetFromMedian(t *testing.T) {
	s := time.Second
	tests := map[string]struct {
		offsets []time.Duration
		voters  int
		want    time.Duration
		wantErr bool
	}{
		"all agree":             {[]time.Duration{0, 0, 0}, 3, 0, false},
		"this one is ahead":     {[]time.Duration{0, -10 * s, -10 * s}, 3, 10 * s, false},
		"this one is behind":    {[]time.Duration{0, 7 * s, 8 * s}, 3, -7 * s, false},
		"another is off":        {[]time.Duration{0, 3600 * s, 0}, 3, 0, false},
		"one is down":           {[]time.Duration{0, -4 * s}, 3, 2 * s, false},
		"two are far apart":     {[]time.Duration{0, -12 * s}, 3, 0, true},
		"all are far apart":     {[]time.Duration{0, -12 * s, 12 * s}, 3, 0, true},
		"no majority":           {[]time.Duration{0}, 3, 0, true},
		"two of four":           {[]time.Duration{0, 0}, 4, 0, true},
		"the order is no order": {[]time.Duration{9 * s, 0, 1 * s, 2 * s, -9 * s}, 5, -1 * s, false},
	}
	for name, tt := range tests {
		got, err := aheadOfMedian(tt.offsets, tt.voters)
		if got != tt.want || (err != nil) != tt.wantErr {
			t.Errorf("%s: unexpected offset %s or error %v", name, got, err)
		}
	}
}

func TestEvaluateSkew(t *testing.T) {
	s := time.Second
	tests := map[string]struct {
		others map[string]time.Duration
		voters int
		want   clockComparison
	}{
		"agrees":      {map[string]time.Duration{"b": s, "c": -s}, 3, clockComparison{}},
		"just within": {map[string]time.Duration{"b": 5 * s, "c": 5 * s}, 3, clockComparison{}},
		"the odd one": {map[string]time.Duration{"b": 8 * s, "c": 9 * s}, 3,
			clockComparison{skewed: true, ahead: -8 * s, successor: "b"}},
		"all differ":      {map[string]time.Duration{"b": 16 * s, "c": 8 * s}, 3, clockComparison{skewed: true}},
		"two that differ": {map[string]time.Duration{"b": 12 * s}, 3, clockComparison{skewed: true}},
		"two against two": {map[string]time.Duration{"b": 0, "c": 20 * s, "d": 20 * s}, 4,
			clockComparison{skewed: true}},
		"no majority answers":  {map[string]time.Duration{}, 3, clockComparison{noQuorum: true}},
		"two of five are lost": {map[string]time.Duration{"b": -9 * s, "c": -9 * s}, 5, clockComparison{skewed: true}},
		"one of five is lost": {map[string]time.Duration{"b": -9 * s, "c": -8 * s, "d": -9 * s}, 5,
			clockComparison{skewed: true, ahead: 8*s + s/2, successor: "b"}},
	}
	for name, tt := range tests {
		if got := evaluateClockSkew(tt.others, tt.voters); got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}
