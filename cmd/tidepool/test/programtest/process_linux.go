package programtest

import (
	"os"
	"os/exec"
	"syscall"
)

// endWithParent has the kernel kill the program when this process ends. The program gets a process group of its own: an interrupt
// at the terminal does not reach it, and kill reaches its children.
func endWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	cmd.SysProcAttr.Setpgid = !cmd.SysProcAttr.Setsid // a new session is a new group too
}

func kill(p *os.Process) {
	_ = syscall.Kill(-p.Pid, syscall.SIGKILL) // it may have ended
	_ = p.Kill()                              // it may have left its group
}
