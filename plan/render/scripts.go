package render

import "github.com/kinstall/kinstall/plan"

// Scripts holds the shell scripts that apply a step. They run on its host as root.
type Scripts struct {
	Scripts []Script `json:"scripts"`
	// Open describes the part of the step that cannot be determined without the host. It is absent
	// if the scripts are complete.
	Open string `json:"open,omitempty"`
}

// Script is one shell script of a step.
type Script struct {
	// Text is the script without the common header.
	Text string `json:"text"`
	// Input is the script's standard input. It is absent if the change already shows that content.
	Input string `json:"input,omitempty"`
}

// ScriptTable stores the scripts of many steps without duplicates, because hosts share most of
// them.
type ScriptTable struct {
	Header string   `json:"header"` // the common beginning of all scripts
	Texts  []Script `json:"texts"`  // the distinct scripts
	// Steps lists each step's scripts as indexes into Texts.
	Steps map[plan.StepID]ScriptRow `json:"steps"`

	places map[Script]int
}

// ScriptRow is the entry of one step in a ScriptTable.
type ScriptRow struct {
	Texts []int  `json:"texts,omitempty"`
	Open  string `json:"open,omitempty"`
}

// Put adds the scripts of a step.
func (t *ScriptTable) Put(id plan.StepID, s Scripts) {
	if t.places == nil {
		t.places, t.Steps = map[Script]int{}, map[plan.StepID]ScriptRow{}
	}
	row := ScriptRow{Open: s.Open}
	for _, script := range s.Scripts {
		place, ok := t.places[script]
		if !ok {
			place = len(t.Texts)
			t.places[script] = place
			t.Texts = append(t.Texts, script)
		}
		row.Texts = append(row.Texts, place)
	}
	t.Steps[id] = row
}

// Of returns the scripts of a step. It ignores indexes that are out of range, because the table
// comes from a saved plan that may have been edited.
func (t *ScriptTable) Of(id plan.StepID) Scripts {
	row := t.Steps[id]
	s := Scripts{Scripts: []Script{}, Open: row.Open}
	for _, place := range row.Texts {
		if place >= 0 && place < len(t.Texts) {
			s.Scripts = append(s.Scripts, t.Texts[place])
		}
	}
	return s
}
