# The number of machines. The Vagrantfile and inventory.hcl both read this file.
# For a single machine, set control_plane to 1 and workers to 0.
control_plane: 3 # 1, 3 or 5
workers: 2
