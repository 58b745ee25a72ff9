package main

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestFormatLimits(t *testing.T) {
	got := formatLimits(model.Limits{"memory": 2 << 30, "cpus": 1500, "cpu": 90, "nofile": 1024, "stack": -1})
	if want := "cpu 1m30s, cpus 1.5, memory 2GiB, nofile 1024, stack unlimited"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
