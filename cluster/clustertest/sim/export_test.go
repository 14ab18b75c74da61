package sim

// Disk is the file system of simulated members.
type Disk = disk
