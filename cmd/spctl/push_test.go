package main

import (
	"testing"

	"github.com/syscollective/saltpeter/api"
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
