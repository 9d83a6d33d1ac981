Rails.application.routes.draw do
  root "notes#index"
  get "up" => "rails/health#show"
  post "login" => "notes#login"
  post "articles/:name" => "notes#create"
  get "articles/:name" => "notes#show"
  get "articles/cached/:name" => "notes#cached"
  get "finished" => "notes#finished"
end
