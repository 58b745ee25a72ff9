package model

// The possible values of [Job.Shell].
const (
	// ShellCmd is the Windows command interpreter, cmd.exe.
	ShellCmd = "cmd"
	// ShellPowerShell is Windows PowerShell, which is part of Windows.
	ShellPowerShell = "powershell"
	// ShellPwsh is PowerShell 7, which also runs on Linux.
	ShellPwsh = "pwsh"
)
