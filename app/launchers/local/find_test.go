package local

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// The wrapper next to the running executable is used if none is installed, but never replaces a custom path in a job.
func TestFindWrapperNextToExecutable(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	sibling := filepath.Join(filepath.Dir(self), "sp_wrapper")
	if err := os.WriteFile(sibling, nil, 0o755); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(sibling)
	for _, standardPath := range []string{model.WrapperPath, model.PackagedWrapperPath} {
		if found := findWrapper(standardPath); found == "" {
			t.Errorf("findWrapper(%s) found no wrapper", standardPath)
		} else if _, err := os.Stat(found); err != nil {
			t.Error(err)
		}
	}
	if found := findWrapper("/opt/none/sp_wrapper"); found != "/opt/none/sp_wrapper" {
		t.Errorf("findWrapper changed a custom path to %s", found)
	}
}
