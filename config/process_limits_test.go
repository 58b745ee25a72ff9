package config

import (
	"maps"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestLimitValues(t *testing.T) {
	for limits, want := range map[string]model.Limits{
		"{memory: unlimited, cpus: unlimited, core: 0}":         {"core": 0},
		"{nofile: unlimited, cpu: unlimited, stack: unlimited}": {"nofile": -1, "cpu": -1, "stack": -1},
		"{cpus: 2 cores}":           {"cpus": 2000},
		"{memory: 2GiB, cpus: 1.5}": {"memory": 2 << 30, "cpus": 1500},
		"{cpu: 2m, nproc: 9}":       {"cpu": 120, "nproc": 9},
	} {
		r := loadYAML(jobYAML("limits: " + limits))
		if !r.OK() || !maps.Equal(r.Jobs[0].Limits, want) {
			t.Errorf("%s: got %s, want %v", limits, r, want)
		}
	}
}

func TestCPUsWithOtherWordsGetsWarning(t *testing.T) {
	for _, value := range []string{"2 threads", "2 logical CPUs", "2 Kerne", "2x", "2 max", "2.0 (half of them)"} {
		t.Run(value, func(t *testing.T) {
			r := loadYAML(jobYAML("limits: {cpus: " + value + "}"))

			if got := mustFindJob(t, r, "j").Limits["cpus"]; got != 2000 || r.Counts.Warnings != 1 {
				t.Errorf("cpus = %d, want 2000 and one warning:\n%s", got, r)
			}
		})
	}
}

func TestInvalidLimitReportsOneErrorWithHint(t *testing.T) {
	for limit, want := range map[string]string{
		"memory: lots":         "such as 64KiB or 2GiB, or unlimited",
		"memory: [1]":          "expected a size",
		"memory: 512":          "write memory: 512KiB",
		"memory: 0":            "too little memory",
		"memory: infinity":     "write memory: unlimited",
		"nofile: -1":           "write nofile: unlimited",
		"cpu: 0":               "such as 90s or 5m, or unlimited",
		"cpu: long":            "such as 90s or 5m, or unlimited",
		"cpus: 500m":           "a number of processors",
		"cpus: 50 %":           "a number of processors",
		"cpus: 500 millicores": "a number of processors",
		"cpus: 50%":            "a number of processors",
		"cpus: 500 mCPU":       "a number of processors",
		"cpus: 50 percent":     "a number of processors",
		"cpus: 2 GHz":          "a number of processors",
		"cpus: 1024 shares":    "a number of processors",
		"cpus: '1,5'":          "a number of processors",
		"cpus: 1/2":            "a number of processors",
		"cpus: nan":            "a number of processors",
	} {
		got := loadYAML(jobYAML("limits: {" + limit + "}")).String()
		if strings.Count(got, "error:") != 1 || !strings.Contains(got, want) || strings.Contains(got, "as a number") {
			t.Errorf("%s: got %s, want one error with %q", limit, got, want)
		}
	}
}

func TestEveryWithoutScheduleSuggestsSchedule(t *testing.T) {
	for every, want := range map[string]string{
		"2 weeks from 2026-01-10": "add a schedule",
		"5 minutes":               "write schedule: '*/5 * * * *' instead",
	} {
		got := loadYAML("patch:\n  every: " + every + "\n  targets: a\n  command: b\n").String()
		if !strings.Contains(got, want) || strings.Contains(got, "known key") {
			t.Errorf("%s: got %s, want %q", every, got, want)
		}
	}
}
