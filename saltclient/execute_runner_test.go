package saltclient

import (
	"os/exec"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

func TestCommandWithoutWrapperFailsInItsPipe(t *testing.T) {
	testenv.RequireProgram(t, "bash")
	job := &model.Job{TargetType: "glob", Targets: []string{"*"}, Command: "tar -c /missing | gzip > /dev/null"}

	p := wrapperlessPublication(&model.Launch{}, job, time.Time{})

	if err := exec.CommandContext(t.Context(), "/bin/sh", "-c", p.Kwargs["cmd"].(string)).Run(); err == nil {
		t.Error("the command has succeeded")
	}
}
