module login

go 1.27
