package wsgateway

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/fields"
	"github.com/syscollective/saltpeter/internal/wire"
)

func TestGatewayPassesOnEveryFieldOfHello(t *testing.T) {
	hello := &wire.Message{
		Launch: "20261123000000000000", Machine: "m", BootID: "b", Host: "h", WrapperVersion: "v", PID1Start: "1",
	}
	run := model.LaunchedRun{
		Ref: model.TargetRef{Run: 1, Target: 2}, Run: "j_1", Job: "j", Lockfile: "/lock", AllowOverlap: true,
		State: model.Launched, Heartbeat: time.Second, StartWindow: time.Minute, StartDelay: time.Second,
	}
	fields.AssertSet(t, run)

	info := parseWrapperInfo(hello)
	assignments := toRunAssignments([]model.LaunchedRun{run})

	fields.AssertSet(t, info, "Remark") // a resume has none, so the caller adds it
	fields.AssertSet(t, assignments[0])
}
