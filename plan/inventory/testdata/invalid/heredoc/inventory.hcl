step "one" {
  run = <<-END 
    mkdir /srv/one
  END
}
