package plan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// addonFiles are the manifests of all add-ons.
func addonFiles(inv *inventory.Inventory) []policyFile {
	var files []policyFile
	for _, a := range inv.Addons {
		for _, path := range ManifestsOf(a) {
			files = append(files, policyFile{
				path: path, role: fmt.Sprintf("a manifest of the add-on %q", a.Name), summary: "Manifest not usable",
				secret: true, // some hold Secrets
				problems: func(content []byte) []fileProblem {
					_, problems := manifestObjects(content)
					return problems
				},
			})
		}
	}
	return files
}

// manifestObject is an object of a file, and the line at which its document begins.
type manifestObject struct {
	object
	line int
}

// manifestObjects reads a file of YAML or JSON documents.
func manifestObjects(content []byte) (objects []manifestObject, problems []fileProblem) {
	var document []byte
	begin, number := 0, 0 // the line at which the document says something, and the last one
	end := func() {
		found, wrong := objectsOf(document)
		for _, o := range found {
			objects = append(objects, manifestObject{o, begin})
		}
		for _, p := range wrong {
			if p.line == 0 {
				p.line = begin
			}
			problems = append(problems, p)
		}
	}
	for line := range bytes.Lines(content) {
		if bytes.HasPrefix(line, []byte("---")) {
			end()
			document, begin = bytes.Repeat([]byte("\n"), number), 0 // so that problems have the file's lines
		}
		number++
		if text := bytes.TrimSpace(line); begin == 0 && len(text) > 0 && text[0] != '#' && !bytes.HasPrefix(line, []byte("---")) {
			begin = number
		}
		document = append(document, line...)
	}
	end()
	if len(objects) == 0 && len(problems) == 0 {
		problems = []fileProblem{{text: "there is no object in it"}}
	}
	return objects, problems
}

// objectsOf are those of a document: one, those of a list, or none.
func objectsOf(document []byte) ([]object, []fileProblem) {
	var o object
	text, err := yaml.YAMLToJSONStrict(document)
	switch {
	case err != nil:
		return nil, yamlProblems(err)
	case json.Unmarshal(text, &o) != nil:
		return nil, []fileProblem{{text: "it is no object"}}
	case len(o) == 0: // nothing but comments
		return nil, nil
	}
	items, list := o["items"].([]any)
	if !list || o.kind() != "List" {
		if problem := o.unusable(); problem != "" {
			return nil, []fileProblem{{text: problem}}
		}
		return []object{o}, o.mistyped(document, "")
	}
	var objects []object
	var problems []fileProblem
	for i, item := range items {
		element, _ := item.(map[string]any)
		if problem := object(element).unusable(); problem != "" {
			return nil, []fileProblem{{text: fmt.Sprintf("items[%d]: %s", i, problem)}}
		}
		objects = append(objects, element)
		problems = append(problems, object(element).mistyped(document, fmt.Sprintf("items[%d].", i))...)
	}
	return objects, problems
}

// unusable says what an object lacks to be applied again and again.
func (o object) unusable() string {
	switch {
	case o.text("apiVersion") == "":
		return "it has no apiVersion"
	case o.kind() == "":
		return "it has no kind"
	case o.text("metadata", "generateName") != "":
		return "metadata.generateName would make another object each time: give it a name"
	case o.text("metadata", "name") == "":
		return "it has no metadata.name"
	}
	return ""
}

// Kinds of objects that others need to be there.
var foundations = []string{"Namespace", "CustomResourceDefinition"}

// addons adds the objects of the user's own.
func (c *compiler) addons() {
	scoped := slices.Clone(clusterScoped)
	for _, a := range c.inventory.Addons {
		before := c.served()
		for _, name := range a.After {
			before = append(before, step(Cluster, addonGate(name, nil))...)
		}
		for _, h := range c.inventory.Nodes() {
			for _, reference := range a.Images {
				before = append(before, step(h.Name, resource.Image{Reference: reference})...)
			}
		}
		var all []resource.Object
		existing := func(r resource.Object) resource.Resource {
			if i := slices.IndexFunc(all, func(o resource.Object) bool { return o.ID() == r.ID() }); i >= 0 {
				return all[i]
			}
			return c.resource(Cluster, r.ID())
		}
		for _, path := range ManifestsOf(a) {
			found, _ := manifestObjects(c.operatorFile(path)) // checked
			for _, o := range found {
				scoped = append(scoped, o.definesClusterScoped()...)
				if path == Rendered(a) {
					o.putInto(a.Namespace, scoped)
				}
				r := o.resource()
				r.Addon, r.Place = true, fmt.Sprintf("%s:%d", path, o.line)
				if path == Rendered(a) {
					r.Place = fmt.Sprintf("%s:%d", a.Block.Filename, a.Block.Start.Line)
				}
				other := existing(r)
				if same, ok := other.(resource.Object); ok && same.Addon && same.Digest() == r.Digest() {
					continue // a namespace that several need
				}
				if other != nil {
					c.fail("Object applied twice", "%s:%d, a manifest of the add-on %q, has %s %s, which another manifest or kinstall itself has otherwise.", path, o.line, a.Name, r.Kind, r.Name)
					continue
				}
				all = append(all, r)
			}
		}
		if n := releaseNamespace(a); n != nil && existing(*n) == nil {
			all = append(all, *n)
		}
		slices.SortStableFunc(all, func(a, b resource.Object) int { return foundation(a) - foundation(b) })
		c.addon(a.Name, all, before)
	}
}

// addon adds the objects of an add-on after other steps, and a gate that waits for its pods.
func (c *compiler) addon(name string, objects []resource.Object, before []StepID) {
	var workloads []fact.Query
	var steps []StepID
	for _, r := range objects {
		before = []StepID{c.add(Cluster, r, before)} // one after the other, as a person would
		steps = append(steps, before...)
		if r.Workload() {
			workloads = append(workloads, fact.Query{Kind: fact.KindWorkload, Name: r.ID().Name()})
		}
	}
	c.add(Cluster, addonGate(name, workloads), before, steps) // it is waited for when any of them changes
}

// PulledImages are those that pods of add-ons are made of and nodes have to pull, as
// manifests name them. contents holds the manifests, by their names in OperatorFiles.
func PulledImages(inv *inventory.Inventory, contents map[string][]byte) []string {
	there := map[string]bool{}
	for _, r := range Releases(inv) {
		there[fullName(r.Image)] = true
	}
	var missing []string
	for _, a := range inv.Addons {
		for _, path := range ManifestsOf(a) {
			objects, _ := manifestObjects(contents[path]) // a plan says what is wrong with them
			for _, o := range objects {
				for _, image := range imagesIn(map[string]any(o.object)) {
					if !there[fullName(image)] {
						missing = append(missing, image)
					}
				}
			}
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// imagesIn are those of all containers below a value.
func imagesIn(value any) (images []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, below := range value {
			if containers, ok := below.([]any); ok && (key == "containers" || key == "initContainers") {
				for i := range containers {
					if image := object(value).text(key, i, "image"); image != "" {
						images = append(images, image)
					}
				}
			}
			images = append(images, imagesIn(below)...)
		}
	case []any:
		for _, below := range value {
			images = append(images, imagesIn(below)...)
		}
	}
	return images
}

// fullName has what may be left out of an image's name.
func fullName(image string) string {
	reference, err := name.ParseReference(image)
	if err != nil {
		return image
	}
	return reference.Name()
}

// foundation is the place of an object's kind among those that come first.
func foundation(o resource.Object) int {
	if i := slices.Index(foundations, o.Kind); i >= 0 {
		return i
	}
	return len(foundations)
}

func addonGate(name string, workloads []fact.Query) resource.Gate {
	return resource.Gate{Check: resource.Check{Kind: resource.CheckAddon, Addon: name, Text: "the pods of " + name + " are ready"}, Asks: workloads}
}

// verifyAddons has workloads looked at again whose pods are not ready.
func (d *Delta) verifyAddons() {
	for _, item := range d.Items {
		o, ok := item.Step.Resource.(resource.Object)
		if !ok || !o.Addon || item.Change.Action != resource.NoOp {
			continue
		}
		if found, err := d.Observed.Cluster.Workload(o.ID().Name()); err == nil && found.Trouble != "" {
			item.Change.Action, item.Change.Hint = resource.Verify, fact.Hint(found.Trouble)
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Drift, Text: found.Trouble})
		}
	}
}

// staying names what add-ons leave on the cluster when they leave the inventory.
func staying(orphans []Item) []Problem {
	var risks []Problem
	for _, item := range orphans {
		if o, ok := item.Step.Resource.(resource.Orphan); ok && o.Stays() {
			words := strings.Split(o.Was.Name(), "/")
			kind, namespace, name := words[len(words)-3], words[len(words)-2], words[len(words)-1]
			command := "kubectl delete " + strings.ToLower(kind) + " " + name
			if namespace != "" {
				command += " -n " + namespace
			}
			risks = append(risks, Problem{Host: Cluster, Summary: fmt.Sprintf("%s %s of an add-on stays on the cluster. Deleting it loses all objects and data in it, so back them up first. When nobody needs it: %s", kind, name, command)})
		}
	}
	return risks
}
