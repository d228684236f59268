# The example `billing` of proconsul-mesh.
variable "program" { type = string }

job "native" {
  update {
    min_healthy_time = "1s"
  }

  group "billing" {
    count = 2

    network {
      mode = "host" # without a mode, Nomad does not set CONSUL_HTTP_ADDR
      port "rpc" {}
    }

    service {
      name = "billing"
      port = "rpc"

      connect {
        native = true
      }

      check {
        type     = "tcp"
        interval = "2s"
        timeout  = "2s"
      }
    }

    task "billing" {
      driver = "raw_exec"
      config {
        command = var.program
        args    = ["serve", "${NOMAD_ADDR_rpc}"]
      }
      resources {
        memory = 64
      }
    }
  }

  # The scenario runs the callers in this task, whose environment has the token of the service `shop`.
  group "shop" {
    network {
      mode = "host"
      port "unused" {}
    }

    service {
      name = "shop"
      port = "unused"

      connect {
        native = true
      }
    }

    task "shop" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args    = ["3600"]
      }
      resources {
        memory = 64
      }
    }
  }
}
