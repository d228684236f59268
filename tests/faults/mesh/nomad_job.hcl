variable "python" { type = string }
variable "script" { type = string }

job "shop" {
  update {
    min_healthy_time = "1s"
  }

  group "api" {
    network {
      mode = "bridge"
    }

    service {
      name = "api"
      port = "9000"

      # The task listens on its own loopback, so the agent reaches it only by a path that the sidecar exposes.
      check {
        name     = "exposed"
        type     = "http"
        path     = "/health"
        expose   = true
        interval = "2s"
        timeout  = "2s"
      }

      connect {
        sidecar_service {}

        sidecar_task {
          driver         = "raw_exec"
          shutdown_delay = "0s"
          config {
            command = "envoy"
            args    = ["-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "--concurrency", "1", "--disable-hot-restart"]
            # The bootstrap file names the agent's socket as alloc/tmp/consul_grpc.sock.
            work_dir = "${NOMAD_ALLOC_DIR}/.."
          }
        }
      }
    }

    task "api" {
      driver = "raw_exec"
      config {
        command = var.python
        args    = ["-I", var.script, "127.0.0.1", "9000"]
      }
    }
  }

  group "web" {
    network {
      mode = "bridge"
      port "http" {
        to = 9000
      }
    }

    service {
      name = "web"
      port = "http"

      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "api"
              local_bind_port  = 9001
            }
          }
        }

        sidecar_task {
          driver         = "raw_exec"
          shutdown_delay = "0s"
          config {
            command  = "envoy"
            args     = ["-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "--concurrency", "1", "--disable-hot-restart"]
            work_dir = "${NOMAD_ALLOC_DIR}/.."
          }
        }
      }
    }

    task "web" {
      driver = "raw_exec"
      config {
        command = var.python
        args    = ["-I", var.script, "0.0.0.0", "9000"]
      }

      # The task logs in with its own identity, and the template reads with that token.
      consul {}

      template {
        data        = "{{ key \"shop/greeting\" }}{{ range service \"api\" }} {{ .Name }}{{ end }}"
        destination = "local/greeting"
        change_mode = "noop"
      }
    }
  }
}
