package main

import (
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
)

func TestCheckNoFileDropped(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		dropped, removedJobs []string
		isRefused            bool
	}{
		{"file dropped", []string{"a.yaml"}, nil, true},
		{"job removed", []string{}, []string{"j"}, false},
		{"job removed from unknown files", nil, []string{"j"}, true},
		{"nothing removed from unknown files", nil, nil, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := checkNoFileDropped(&api.ConfigPushed{
				Revision: 1, DroppedFiles: tt.dropped, Changes: &api.ConfigChanges{Removed: tt.removedJobs},
			})

			if (err != nil) != tt.isRefused {
				t.Errorf("error = %v, want a refusal: %t", err, tt.isRefused)
			}
		})
	}
}

func TestStrictPushThroughOlderNode(t *testing.T) {
	files := []config.File{{Name: "a.yaml", Data: []byte("a: {schedule: never, targets: m, command: x, usr: u}")}}
	preview := api.ConfigPushed{Valid: true, Problems: config.Parse(files).Problems}
	preview.Problems[0].Ignored = false

	rejectIgnored(&preview, files)

	if preview.Valid {
		t.Error("the unknown key was accepted")
	}
}
