package health

import "github.com/syscollective/saltpeter/api"

// JudgeCluster is the former name of [CheckCluster].
//
// Deprecated: Use [CheckCluster].
func JudgeCluster(cl *api.Cluster, reports map[string]HostReport, others map[string]string) api.Health {
	return CheckCluster(cl, reports, others)
}
