package alerts

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// withoutReboots leaves out the findings that exist only because a job is rebooting the hosts of nodes.
func withoutReboots(checks []api.Check, status *api.Cluster, view *fsm.View) []api.Check {
	rebooting := view.RebootingNodes()
	if len(rebooting) == 0 {
		return checks
	}

	// A reboot explains only that a node doesn't answer.
	var absent []string
	hasOtherFault := false
	for i := range status.Members {
		m := &status.Members[i]
		isSilent := m.State == "unreachable" && m.Problem == ""
		if isSilent && slices.Contains(rebooting, m.Name) {
			absent = append(absent, m.Name)
		} else if m.State == "unreachable" || m.UnfitReason != "" {
			hasOtherFault = true
		}
	}
	masters := slices.DeleteFunc(view.Nodes(), func(n fsm.NodeRecord) bool { return !n.OnSaltMaster })
	rebootsAllMasters := len(masters) > 0 && !slices.ContainsFunc(masters, func(n fsm.NodeRecord) bool {
		return !slices.Contains(rebooting, n.Name)
	})
	return slices.DeleteFunc(slices.Clone(checks), func(c api.Check) bool {
		lacksReserve := c.Alert != nil && c.Alert.Kind == model.AlertQuorum
		return slices.Contains(absent, c.Node) || (lacksReserve && !hasOtherFault) ||
			(c.Check == "salt" && rebootsAllMasters)
	})
}

// withoutMastersOfAbsentNodes leaves out a master's failure if its node is down or rebooting, or if no master works.
func withoutMastersOfAbsentNodes(checks []api.Check, status *api.Cluster, view *fsm.View) []api.Check {
	absent := view.RebootingNodes()
	for i := range status.Members {
		if m := &status.Members[i]; m.State == "unreachable" {
			absent = append(absent, m.Name)
		}
	}
	hasNoMaster := containsAlert(health.AlertsOf(checks), model.Alert{Kind: model.AlertSalt})
	return slices.DeleteFunc(slices.Clone(checks), func(c api.Check) bool {
		if c.Alert == nil {
			return false
		}
		// Released nodes and stored alerts identify a master only within the alert's name.
		name, isMaster := strings.CutPrefix(c.Alert.Name, health.MasterAlertPrefix)
		return isMaster && (hasNoMaster || slices.Contains(absent, name))
	})
}
