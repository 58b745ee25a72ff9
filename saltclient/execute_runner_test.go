package saltclient

import (
	"os/exec"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

func TestCommandWithoutWrapperFailsInItsPipe(t *testing.T) {
	testenv.RequireProgram(t, "bash")
	job := &saltpeter.Job{TargetType: "glob", Targets: []string{"*"}, Command: "tar -c /missing | gzip > /dev/null"}

	p := wrapperlessPublication(&saltpeter.Launch{}, job, time.Time{})

	if err := exec.CommandContext(t.Context(), "/bin/sh", "-c", p.Kwargs["cmd"].(string)).Run(); err == nil {
		t.Error("the command has succeeded")
	}
}
