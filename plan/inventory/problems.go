package inventory

import (
	"github.com/hashicorp/hcl/v2"
)

var (
	fileUnreadable = newClass(hcl.DiagError, "File not readable",
		"The inventory, its lock file, a variables file or a file named in file() could not be read.",
		"Check the path and the permissions.")
	fileTooLarge = newClass(hcl.DiagError, "File too large",
		"A file has more than 16 MiB. An inventory of thousands of hosts is far smaller.",
		"Describe large inventories with host groups (count, for_each).")
	nestedTooDeep = newClass(hcl.DiagError, "Nested too deep",
		"Brackets, braces or templates are nested more than 100 deep.",
		"Look for an unclosed bracket.")
	tooMuch = newClass(hcl.DiagError, "Too much to evaluate",
		"An expression makes more than 16 MiB, a list of more than 16,384 elements, or lists that nest more than 200 deep.",
		"Large inventories do with host groups (count, for_each); read long lists from a file.")
	invalidFormat = newClass(hcl.DiagError, "Not an HCL file",
		"The file is empty, is not text in UTF-8, or is written in another language.",
		"`kinstall init` writes an inventory to start from.")
	tooMany = newClass(hcl.DiagError, "Further problems",
		"More than 50 problems were found; the others are counted.",
		"Mend the first ones; many of the others often follow from them.")
	unknownBlock = newClass(hcl.DiagError, "Unknown block",
		"A block of this type does not exist at this place.",
		"See docs/reference/inventory.md for all blocks.")
	unknownAttribute = newClass(hcl.DiagError, "Unknown attribute",
		"An attribute of this name does not exist in this block.",
		"See docs/reference/inventory.md for all attributes.")
	missingBlock = newClass(hcl.DiagError, "Missing block",
		"A block without which there is no cluster is not there.",
		"`kinstall init` writes an inventory to start from.")
	missingAttribute = newClass(hcl.DiagError, "Missing attribute",
		"An attribute that has no default is not set.",
		"Add it to the block.")
	wrongLabels = newClass(hcl.DiagError, "Wrong block labels",
		"The block has too few or too many quoted names after its type.",
		"See docs/reference/inventory.md for the form of each block.")
	duplicateBlock = newClass(hcl.DiagError, "Duplicate block",
		"A block that may stand once stands twice, or two blocks of one type have the same name.",
		"Merge the two blocks, or rename one.")
	conflictingAttributes = newClass(hcl.DiagError, "Conflicting attributes",
		"Two attributes that exclude each other are both set.",
		"Keep one of them.")
	foreignAttribute = newClass(hcl.DiagError, "Attribute of another kind",
		"The attribute belongs to blocks of this type with another label.",
		"Remove it, or change the block's label.")
	wrongType = newClass(hcl.DiagError, "Wrong type",
		"The value has another type than the attribute.",
		"See docs/reference/inventory.md for the type of each attribute.")
	outOfRange = newClass(hcl.DiagError, "Value out of range",
		"A number lies outside of what makes sense.",
		"Choose a value inside the range.")
	unknownChoice = newClass(hcl.DiagError, "Unknown value",
		"The attribute or label takes one of a few words, and this is none of them.",
		"Choose one of the words listed.")
	repeatedElement = newClass(hcl.DiagError, "Repeated element",
		"A list names the same thing twice.",
		"Remove one of them.")
	invalidName = newClass(hcl.DiagError, "Invalid name",
		"A name is not one that Kubernetes and DNS accept (RFC 1123): lower-case letters, digits and hyphens, beginning and ending with a letter or digit, 63 characters at most.",
		"Use lower-case letters, digits and hyphens.")
	invalidText = newClass(hcl.DiagError, "Invalid value",
		"A value has characters or a form that its attribute does not allow.",
		"See docs/reference/inventory.md for what the attribute takes.")
	invalidAddress = newClass(hcl.DiagError, "Invalid address",
		"An address is not an IP address (or, where names are allowed, a DNS name) that other machines can reach.",
		"Write the address by which the other machines reach it, like \"10.27.53.32\".")
	invalidCIDR = newClass(hcl.DiagError, "Invalid network",
		"A network is not written as ADDRESS/LENGTH, or its address has bits set beyond the length.",
		"Write it like \"10.244.0.0/16\".")
	invalidEndpoint = newClass(hcl.DiagError, "Invalid endpoint",
		"The endpoint is not HOST:PORT.",
		"Write it like \"api.example.com:8443\", \"10.0.0.10:6443\" or \"[fd00::10]:6443\".")
	invalidDuration = newClass(hcl.DiagError, "Invalid duration",
		"A duration is not a positive number with a unit.",
		"Write it like \"10s\", \"5m\" or \"8760h\"; there is no unit for days.")
	invalidBatch = newClass(hcl.DiagError, "Invalid batch",
		"How many hosts are changed at a time is neither a number nor a share.",
		"Write it like \"3\" or \"10%\".")
	invalidVersion = newClass(hcl.DiagError, "Invalid version",
		"A version is not three numbers with dots.",
		"Write it like \"1.36.3\", in quotes and without a leading v.")
	unsupportedVersion = newClass(hcl.DiagError, "Unsupported version",
		"This release of kinstall has not been tried with that version, or the versions don't go together.",
		"See the table of versions in docs/reference/inventory.md.")
	invalidPath = newClass(hcl.DiagError, "Invalid path",
		"A path is empty, has control characters, or, when it is a path on the hosts, is not absolute and clean.",
		"Paths on the hosts are absolute; paths on this machine may be absolute, relative to the inventory, or begin with ~/.")
	invalidSource = newClass(hcl.DiagError, "Invalid artifact source",
		"The source of artifacts is neither a directory, a file:// URL nor an https:// URL.",
		"Write a path, \"file:///path\" or \"https://mirror.example.com\".")
	invalidUser = newClass(hcl.DiagError, "Invalid user name",
		"A login name has characters that no system accepts.",
		"Write the login name alone, like \"debian\".")
	invalidFingerprint = newClass(hcl.DiagError, "Invalid fingerprint",
		"A host key's fingerprint is not in OpenSSH's SHA256 form.",
		"`ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the host prints it.")
	misplacedFingerprint = newClass(hcl.DiagError, "Fingerprint for all hosts",
		"A fingerprint belongs to one host key, and stands in the ssh block that all hosts share.",
		"Move it into an ssh block inside that host's block, or use known_hosts.")
	commonSetting = newClass(hcl.DiagError, "Setting of all hosts",
		"An attribute that must be the same on all hosts stands in the block of a pool or host.",
		"Set it in the block of that name at the top of the inventory.")
	invalidDigest = newClass(hcl.DiagError, "Invalid digest",
		"A digest is not the 64 hexadecimal digits of a SHA-256.",
		"`sha256sum FILE` prints it.")
	invalidSysctl = newClass(hcl.DiagError, "Invalid sysctl",
		"A kernel setting's name is not one, or its value has control characters.",
		"Write it like \"net.core.somaxconn\" = \"4096\".")
	invalidLabel = newClass(hcl.DiagError, "Invalid label",
		"A node label's key or value is not one that Kubernetes accepts.",
		"Keys are [PREFIX/]NAME, values at most 63 letters, digits, '-', '_' and '.'.")
	reservedLabel = newClass(hcl.DiagError, "Reserved label",
		"The label is set by the kubelet itself.",
		"Remove it, or use a name of your own.")
	invalidTaint = newClass(hcl.DiagError, "Invalid taint",
		"A taint is not KEY[=VALUE]:EFFECT as Kubernetes accepts it.",
		"Write it like \"dedicated=db:NoSchedule\"; effects are NoSchedule, PreferNoSchedule and NoExecute.")
	invalidArgument = newClass(hcl.DiagError, "Invalid argument",
		"A command line flag's name or value has a form that no component accepts.",
		"Write the flag's name without dashes in front, like \"audit-log-maxage\" = \"30\".")
	ownedArgument = newClass(hcl.DiagError, "Argument set by kinstall",
		"The flag would break what kinstall promises, or says again what the inventory says elsewhere.",
		"Remove it, and use the attribute named in the message.")
	unknownFlag = newClass(hcl.DiagError, "Unknown flag",
		"The program has no such flag at this version, and ends when it gets one. Versions of which kinstall has no list are not judged.",
		"Remove it.")
	idleFlag = newClass(hcl.DiagWarning, "Without effect",
		"A program has no such flag or setting at this version, and goes on without it.",
		"Remove it.")
	unknownGate = newClass(hcl.DiagError, "Unknown feature gate",
		"Kubernetes has no such feature gate at this version: it never had, or what it was about has become part of Kubernetes for good, or was given up.",
		"Remove it.")
	unknownSetting = newClass(hcl.DiagError, "Unknown setting",
		"The component's configuration has no such field (Kubernetes' own types are asked).",
		"Mind upper and lower case.")
	invalidSetting = newClass(hcl.DiagError, "Invalid setting",
		"A setting's value has another type than the field in the component's configuration.",
		"See the component's configuration reference in Kubernetes' documentation.")
	ownedSetting = newClass(hcl.DiagError, "Setting made by kinstall",
		"The setting would break what kinstall promises, or says again what the inventory says elsewhere.",
		"Remove it, and use the attribute named in the message.")
	unknownReference = newClass(hcl.DiagError, "Unknown reference",
		"An expression refers to something that does not exist: it may use var.NAME, local.NAME and, in host groups, count.index, each.key and each.value.",
		"Text needs quotes.")
	unknownFunction = newClass(hcl.DiagError, "Unknown function",
		"An expression calls a function that does not exist.",
		"See docs/reference/inventory.md for all functions.")
	localCycle = newClass(hcl.DiagError, "Locals in a circle",
		"Local values refer to each other in a circle.",
		"Break the circle.")
	duplicateDeclaration = newClass(hcl.DiagError, "Duplicate declaration",
		"A variable or local value is declared twice.",
		"Remove or rename one of them.")
	invalidVariable = newClass(hcl.DiagError, "Invalid variable",
		"A variable block has a type, default or validation that does not work.",
		"See docs/reference/inventory.md for an example.")
	missingVariable = newClass(hcl.DiagError, "Variable not set",
		"A variable has no default and was given no value.",
		"Give it a value.")
	undeclaredVariable = newClass(hcl.DiagError, "Undeclared variable",
		"A value was given for a variable that the inventory does not declare.",
		"Declare it with a variable block, or remove the value.")
	invalidVariableValue = newClass(hcl.DiagError, "Invalid variable value",
		"The value given for a variable is not of its type.",
		"Lists and maps are given in HCL's syntax: -var 'names=[\"a\", \"b\"]'.")
	variableRefused = newClass(hcl.DiagError, "Variable value refused",
		"A variable's own validation block says no.",
		"Give a value that meets the condition.")
	invalidGroup = newClass(hcl.DiagError, "Invalid host group",
		"count is not a number from 0 to 10000, or for_each not a set, list or map of names.",
		"Write count = 3 or for_each = toset([\"a\", \"b\"]).")
	noHosts = newClass(hcl.DiagError, "No hosts",
		"The inventory has no host.",
		"Add host blocks; `kinstall init` shows how.")
	duplicateName = newClass(hcl.DiagError, "Duplicate host name",
		"Two hosts have the same name.",
		"Rename one of them.")
	duplicateAddress = newClass(hcl.DiagError, "Duplicate address",
		"Two hosts have the same address.",
		"Give each host its own address.")
	mixedFamilies = newClass(hcl.DiagError, "Mixed address families",
		"Hosts, pods and services must be all IPv4 or all IPv6; in a dual-stack cluster IPv6 has attributes of its own.",
		"Use one family throughout.")
	partialDualStack = newClass(hcl.DiagError, "Incomplete dual-stack",
		"Some of what makes a cluster dual-stack is set, and some is not.",
		"Set pod_cidr_v6, service_cidr_v6 and the address_v6 of every host that runs containers, or none of them.")
	roleConflict = newClass(hcl.DiagError, "Conflicting roles",
		"A host is both master and worker, or a node and a host without Kubernetes; a master runs a kubelet anyway, and a kubelet a runtime.",
		"Remove \"worker\"; to let pods run on a master, set taints = [].")
	idleHost = newClass(hcl.DiagError, "Host without a role",
		"A host has no role and carries no load balancer.",
		"Give it roles = [\"worker\"], or name it in load_balancer.hosts.")
	stateOfNoNode = newClass(hcl.DiagError, "State of a host that is no node",
		"A host that runs no kubelet is cordoned or drained.",
		"Leave state out: no pods of Kubernetes run on the host.")
	unknownPool = newClass(hcl.DiagError, "Unknown pool",
		"A host is in a pool that has no block.",
		"Add a block pool with that name, or leave out pool.")
	emptyPool = newClass(hcl.DiagWarning, "Pool without hosts",
		"No host is in the pool: what it says holds nowhere. That is fine for a group whose count is 0 just now.",
		"Name it in hosts, like: pool = \"gpu\"; or remove it.")
	unknownAddon = newClass(hcl.DiagError, "Unknown add-on",
		"An add-on waits for one that does not stand above it.",
		"Name one of the add-ons above, or move this block down.")
	addonWithoutCluster = newClass(hcl.DiagError, "Add-on without a cluster",
		"There are add-ons, and no Kubernetes to have them.",
		"Leave the block out, or give hosts the roles \"master\" and \"worker\".")
	emptyStep = newClass(hcl.DiagError, "Empty step",
		"A step says what hosts it is for, and not what they get.",
		"Name packages, files or a unit.")
	idleSettings = newClass(hcl.DiagError, "Settings of what a host does not run",
		"A pool or host says something of a kubelet or container runtime that the host does not have.",
		"Remove the block, or give the host a role that runs it.")
	noEtcd = newClass(hcl.DiagError, "No etcd member",
		"No host has the role etcd, so that API servers have nowhere to keep their objects, or flannel its subnets.",
		"Give one, three or five hosts the role \"etcd\".")
	noMaster = newClass(hcl.DiagError, "No master",
		"No host has the role master.",
		"Give one or more hosts the role \"master\".")
	etcdUnreachable = newClass(hcl.DiagError, "Master without etcd",
		"A master can reach no etcd member: none has an address of its family.",
		"Give etcd members and masters addresses of one family.")
	evenEtcd = newClass(hcl.DiagWarning, "Even number of etcd members",
		"An even number of members survives no more failures than one less, and has one more machine that can fail.",
		"Use one, three or five members, unless this is a step on the way there.")
	manyEtcd = newClass(hcl.DiagWarning, "Many etcd members",
		"More than seven members make every write slower and add nothing to safety.",
		"Use three or five members.")
	etcdUserName = newClass(hcl.DiagError, "Name of a user of etcd's",
		"A member of etcd has a certificate with its host's name, and must not be taken for one of etcd's clients by it.",
		"Give the host another name, or the role \"etcd\" to another host.")
	openEtcd = newClass(hcl.DiagWarning, "Every node can read all secrets",
		"Each host has a certificate for etcd, where its network's data are, and etcd lets whoever has one do everything.",
		"Leave access out of the block etcd: the network's certificate then reaches its own data alone.")
	leakyEtcd = newClass(hcl.DiagWarning, "Roles that can be got around",
		"This version of etcd has known ways for a client to read and write what its role does not allow.",
		"Use etcd "+defaultEtcd+" or a later patch.")
	noBackups = newClass(hcl.DiagWarning, "No backups of etcd",
		"Members of etcd keep no snapshots: when the cluster's data is lost, or deleted by mistake, nothing brings it back.",
		"Leave enabled out of the block backup; or take snapshots yourself, with `kinstall backup` for one.")
	backupInData = newClass(hcl.DiagError, "Backups among what they are of",
		"Snapshots would lie in etcd's own directory, or its data among them: what harms the one harms the other.",
		"Give the snapshots a directory of their own, like \"/var/lib/etcd-backups\".")
	networkOverlap = newClass(hcl.DiagError, "Overlapping networks",
		"Pods, services and hosts need address ranges that do not overlap.",
		"Choose another range for one of them.")
	networkSize = newClass(hcl.DiagError, "Unsuitable network size",
		"A network is larger or smaller than Kubernetes can handle.",
		"Choose another prefix length.")
	networkFamily = newClass(hcl.DiagError, "Unsupported pod network",
		"The chosen network or runtime can't carry pods of that address family.",
		"Choose an IPv4 pod_cidr, or network \"external\".")
	noNameServer = newClass(hcl.DiagError, "Unsuitable name servers",
		"CoreDNS forwards a domain to one name server or more, and not to any number of them.",
		"Name one to fifteen.")
	clusterDomain = newClass(hcl.DiagError, "Domain of the cluster's own",
		"A stub is the cluster's domain, or above or below it.",
		"Give the stub, or the cluster (cluster.domain), another domain.")
	podCIDRTooSmall = newClass(hcl.DiagError, "Pod network too small",
		"pod_cidr does not have a subnet for every node.",
		"Enlarge pod_cidr or raise pod_subnet_size.")
	invalidPodSubnet = newClass(hcl.DiagError, "Invalid pod subnet",
		"A host's fixed pod_subnet does not fit the pod network.",
		"Choose a subnet of pod_cidr with pod_subnet_size bits, or leave it out and let kinstall allocate.")
	tunnelNetwork = newClass(hcl.DiagError, "Unsuitable tunnel address",
		"The userspace datapath of Open vSwitch sends tunnels through an interface of its own: their addresses lie in one network, and no host's address lies in it.",
		"Give every host a tunnel_address in a network of its own, like \"10.92.0.11/24\".")
	unknownHost = newClass(hcl.DiagError, "Unknown host",
		"A host is named that has no host block.",
		"Name hosts by their block's label; members of groups are called GROUP-0, GROUP-1 and so on.")
	portConflict = newClass(hcl.DiagError, "Port taken",
		"The load balancer would listen on a port that something else on its host uses.",
		"Choose another port, such as 8443.")
	nodePortConflict = newClass(hcl.DiagWarning, "Unsuitable node ports",
		"The range of node ports has one port alone, or ports that nodes use themselves. A service that gets it, by chance or because somebody asks for it, takes it away on every node: with 6443 the API, with 10250 the kubelet.",
		"Keep node ports and those of hosts apart.")
	invalidVirtualAddress = newClass(hcl.DiagError, "Unsuitable virtual address",
		"The address that the load balancer's hosts share can't move between them: there is one host only, or the address is a machine's own, of another network or of another family.",
		"Name two hosts or more, and choose a free address of their network.")
	invalidListener = newClass(hcl.DiagError, "Unsuitable listener",
		"A service that the load balancer is to pass on leads nowhere, or to itself.",
		"See the block listen in docs/reference/inventory.md.")
	missingEndpoint = newClass(hcl.DiagError, "Missing endpoint",
		"There are two masters, no load balancer and no endpoint, so that it is not known what clients shall dial.",
		"Add a load_balancer block, or set cluster.endpoint to a load balancer of your own.")
	uncoveredEndpoint = newClass(hcl.DiagError, "Endpoint that no certificate covers",
		"Clients would dial a name or address that is in no API server's certificate, and refuse the connection.",
		"Add it to cluster.cert_sans, or use the load balancer's name or address.")
	unresolvedEndpoint = newClass(hcl.DiagError, "Endpoint that does not resolve",
		"The endpoint is a name that only the cluster's own name service knows, which no host asks.",
		"Add a load_balancer block, or write an address.")
	endpointMismatch = newClass(hcl.DiagError, "Endpoint where nothing listens",
		"The endpoint's host is in the inventory, but has neither load balancer nor API server at that port.",
		"Use the load balancer's port; API servers listen on 6443.")
	endpointBypass = newClass(hcl.DiagWarning, "Endpoint is a single master",
		"Clients dial one of several masters; when it fails, the cluster can't be reached.",
		"Use the load balancer's address and port.")
	renewWindow = newClass(hcl.DiagError, "Certificates always due",
		"The renewal window is as long as the validity, or a certificate would outlive its authority.",
		"Keep cert_renew_before < cert_validity <= ca_validity.")
	cgroupDrivers = newClass(hcl.DiagError, "Two cgroup drivers",
		"Runtime and kubelet must have one cgroup driver, and kubelet.settings names another than runtime.cgroup_driver.",
		"Set runtime.cgroup_driver and leave cgroupDriver out of kubelet.settings.")
	invalidRegistry = newClass(hcl.DiagError, "Invalid registry",
		"A registry block says something the runtime can't do, or says only half of it.",
		"See the block registry in docs/reference/inventory.md.")
	invalidSigner = newClass(hcl.DiagError, "Invalid signer",
		"A signer block says half of what it takes to sign, or signs for an authority that another one signs for.",
		"See the block signer in docs/reference/inventory.md.")
	invalidAccess = newClass(hcl.DiagError, "Invalid authentication or authorization",
		"A provider, a webhook or one of its conditions is not as API servers take it.",
		"See the blocks authentication and authorization in docs/reference/inventory.md.")
	unallowedAccess = newClass(hcl.DiagError, "Insecure access",
		"Static tokens or ABAC policies are named, and nothing says that their risk is known.",
		"Use an identity provider and RBAC.")
	insecureAccess = newClass(hcl.DiagWarning, "Insecure access, as allowed",
		"Static tokens or ABAC policies are used, as allow_static_tokens or allow_abac says.",
		"Use an identity provider and RBAC as soon as you can.")
	literalPrefix = newClass(hcl.DiagWarning, "Prefix taken as it stands",
		"The flags of API servers took the prefix \"-\" for none; in their configuration file, which kinstall writes, it is a hyphen.",
		"For names without a prefix, write \"\".")
	invalidEncryption = newClass(hcl.DiagError, "Invalid encryption",
		"The block encryption says something that its provider has no use for, or lacks what it needs.",
		"See the block encryption in docs/reference/inventory.md.")
	invalidLock = newClass(hcl.DiagError, "Invalid lock file",
		"The lock file beside the inventory is damaged, perhaps by a merge.",
		"Restore it from version control; kinstall apply writes it.")
)
