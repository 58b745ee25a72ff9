package wsgateway

// PlayedKeys is the former name of [LocalMachineKeys].
//
// Deprecated: Use [LocalMachineKeys].
type PlayedKeys = LocalMachineKeys
